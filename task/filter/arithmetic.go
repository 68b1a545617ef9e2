package filter

import (
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// A filter selects tasks with an expression in CEL, the Common Expression Language.
//
// CEL treats the numbers in a JSON payload as doubles and has no arithmetic between a double and an
// integer, so payload.amount * 2 is an error. If an evaluation fails, the filter is therefore
// evaluated again with the mixed arithmetic in this file. Because that is only a fallback, it never
// changes the result of an expression that standard CEL can evaluate.

// arithmetic maps CEL's arithmetic operators to their standard implementations.
var arithmetic = map[string]binaryOperator{
	operators.Add:      standardOperator(traits.Adder.Add),
	operators.Subtract: standardOperator(traits.Subtractor.Subtract),
	operators.Multiply: standardOperator(traits.Multiplier.Multiply),
	operators.Divide:   standardOperator(traits.Divider.Divide),
	operators.Modulo:   standardOperator(traits.Modder.Modulo),
}

// binaryOperator calculates with two CEL values. As in CEL, an error is returned as a value.
type binaryOperator func(a, b ref.Val) ref.Val

// standardOperator returns the operator that calls calculate, a method of the trait T, on its left
// operand. The result is an error if that operand does not implement T.
func standardOperator[T any](calculate func(T, ref.Val) ref.Val) binaryOperator {
	return func(a, b ref.Val) ref.Val {
		if left, ok := a.(T); ok {
			return calculate(left, b)
		}
		return types.NoSuchOverloadErr()
	}
}

// compileMixed compiles an expression that CEL rejects only because it mixes integers and doubles,
// such as priority * 1.5. It wraps numeric literals in dyn(), which defers their type check to
// evaluation. It returns nil if the expression has other errors.
func compileMixed(env *cel.Env, text string, issues *cel.Issues) *cel.Ast {
	for _, issue := range issues.Errors() {
		if !isAboutMixedNumbers(issue) {
			return nil
		}
	}

	parsed, failed := env.Parse(text)
	if failed.Err() != nil {
		return nil
	}
	wrapNumbers(parsed.NativeRep())
	checked, failed := env.Check(parsed)
	if failed.Err() != nil {
		return nil
	}
	return checked
}

// isAboutMixedNumbers reports whether CEL has rejected a call for having an integer and a double as
// its operands.
func isAboutMixedNumbers(issue *cel.Error) bool {
	// matches text: CEL reports the operand types only in the message.
	return strings.Contains(issue.Message, "'(int, double)'") || strings.Contains(issue.Message, "'(double, int)'")
}

// wrapNumbers wraps dyn() around each numeric literal that is an operand of arithmetic, == or !=.
func wrapNumbers(tree *ast.AST) {
	factory := ast.NewExprFactory()
	lastID := ast.MaxID(tree) // every node needs an ID of its own

	ast.PostOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if !isArithmetic(e) && !isEqualityTest(e) {
			return
		}
		for _, arg := range e.AsCall().Args() {
			if arg.Kind() != ast.LiteralKind || !isNumber(arg.AsLiteral()) {
				continue
			}
			lastID++
			literal := factory.NewLiteral(lastID, arg.AsLiteral())
			wrapped := factory.NewCall(arg.ID(), overloads.TypeConvertDyn, literal)
			arg.SetKindCase(wrapped)
		}
	}))
}

// isArithmetic reports whether e applies an arithmetic operator.
func isArithmetic(e ast.Expr) bool {
	return e.Kind() == ast.CallKind && arithmetic[e.AsCall().FunctionName()] != nil
}

// isEqualityTest reports whether e applies == or !=.
func isEqualityTest(e ast.Expr) bool {
	return e.Kind() == ast.CallKind && isEquality(e.AsCall().FunctionName())
}

func isEquality(operator string) bool {
	return operator == operators.Equals || operator == operators.NotEquals
}

func isNumber(v ref.Val) bool { return v.Type() == types.IntType || v.Type() == types.DoubleType }

// hasArithmetic reports whether an expression contains an arithmetic operator.
func hasArithmetic(e ast.Expr) (found bool) {
	ast.PreOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		found = found || isArithmetic(e)
	}))
	return found
}

// mixedArithmetic is a decorator that replaces CEL's arithmetic operators with versions that accept
// an integer and a double together.
func mixedArithmetic(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := step.(interpreter.InterpretableCall)
	if !ok || arithmetic[call.Function()] == nil || len(call.Args()) != 2 {
		return step, nil
	}

	operator := call.Function()
	calculate := func(args ...ref.Val) ref.Val { return calculateMixed(operator, args[0], args[1]) }
	return interpreter.NewCall(call.ID(), operator, call.OverloadID(), call.Args(), calculate), nil
}

// calculateMixed converts two operands to the same type, and applies the standard operator.
func calculateMixed(operator string, a, b ref.Val) ref.Val {
	switch {
	case operator == operators.Modulo: // defined only for integers
		a = toInt(a)
		b = toInt(b)

	case isDouble(a) != isDouble(b):
		a = toDouble(a)
		b = toDouble(b)
		// Division by zero remains an error, as it is for integers.
		if operator == operators.Divide && b.Equal(types.Double(0)) == types.True {
			return types.NewErr("division by zero")
		}
	}
	return arithmetic[operator](a, b)
}

func isDouble(v ref.Val) bool { return v.Type() == types.DoubleType }

// toDouble converts an integer to a double. It returns other values unchanged.
func toDouble(v ref.Val) ref.Val {
	if v.Type() == types.IntType || v.Type() == types.UintType {
		return v.ConvertToType(types.DoubleType)
	}
	return v
}

// toInt converts a double to an integer if the conversion is exact. It returns other values
// unchanged.
func toInt(v ref.Val) ref.Val {
	if !isDouble(v) {
		return v
	}
	if n := v.ConvertToType(types.IntType); n.Equal(v) == types.True {
		return n
	}
	return v
}
