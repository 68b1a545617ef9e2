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

// CEL treats the numbers in a JSON payload as doubles and has no arithmetic between a double and an
// integer, so payload.amount * 2 is an error. If an evaluation fails, the filter is therefore
// evaluated again with the mixed arithmetic in this file. Because that is only a fallback, it never
// changes the result of an expression that standard CEL can evaluate.

// arithmetic maps CEL's arithmetic operators to their standard implementations.
var arithmetic = map[string]func(a, b ref.Val) ref.Val{
	operators.Add:      func(a, b ref.Val) ref.Val { return applyOperator(a, b, traits.Adder.Add) },
	operators.Subtract: func(a, b ref.Val) ref.Val { return applyOperator(a, b, traits.Subtractor.Subtract) },
	operators.Multiply: func(a, b ref.Val) ref.Val { return applyOperator(a, b, traits.Multiplier.Multiply) },
	operators.Divide:   func(a, b ref.Val) ref.Val { return applyOperator(a, b, traits.Divider.Divide) },
	operators.Modulo:   func(a, b ref.Val) ref.Val { return applyOperator(a, b, traits.Modder.Modulo) },
}

// applyOperator calls calculate if a implements the operator's trait T, and otherwise returns an
// error value.
func applyOperator[T any](a, b ref.Val, calculate func(T, ref.Val) ref.Val) ref.Val {
	if a, ok := a.(T); ok {
		return calculate(a, b)
	}
	return types.NoSuchOverloadErr()
}

// compileMixed compiles an expression that CEL rejects only because it mixes integers and doubles,
// such as priority * 1.5. It wraps numeric literals in dyn(), which defers their type check to
// evaluation. It returns nil if the expression has other errors.
func compileMixed(env *cel.Env, text string, issues *cel.Issues) *cel.Ast {
	for _, issue := range issues.Errors() {
		if !strings.Contains(issue.Message, "'(int, double)'") && !strings.Contains(issue.Message, "'(double, int)'") {
			return nil
		}
	}
	parsed, failed := env.Parse(text)
	if failed.Err() != nil {
		return nil
	}
	tree := parsed.NativeRep()
	exprs := ast.NewExprFactory()
	id := ast.MaxID(tree)
	ast.PostOrderVisit(tree.Expr(), ast.NewExprVisitor(func(e ast.Expr) {
		if e.Kind() != ast.CallKind || (arithmetic[e.AsCall().FunctionName()] == nil && !isEquality(e.AsCall().FunctionName())) {
			return
		}
		for _, arg := range e.AsCall().Args() {
			if arg.Kind() == ast.LiteralKind && isNumber(arg.AsLiteral()) {
				id++
				arg.SetKindCase(exprs.NewCall(arg.ID(), overloads.TypeConvertDyn, exprs.NewLiteral(id, arg.AsLiteral())))
			}
		}
	}))
	checked, failed := env.Check(parsed)
	if failed.Err() != nil {
		return nil
	}
	return checked
}

func isEquality(operator string) bool {
	return operator == operators.Equals || operator == operators.NotEquals
}

func isNumber(v ref.Val) bool { return v.Type() == types.IntType || v.Type() == types.DoubleType }

// hasArithmetic reports whether an expression contains an arithmetic operator.
func hasArithmetic(e ast.Expr) (found bool) {
	ast.PreOrderVisit(e, ast.NewExprVisitor(func(e ast.Expr) {
		found = found || (e.Kind() == ast.CallKind && arithmetic[e.AsCall().FunctionName()] != nil)
	}))
	return found
}

// mixedArithmetic is a decorator that replaces CEL's arithmetic operators with versions that accept
// an integer and a double together.
func mixedArithmetic(i interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := i.(interpreter.InterpretableCall)
	if !ok || arithmetic[call.Function()] == nil || len(call.Args()) != 2 {
		return i, nil
	}
	name := call.Function()
	return interpreter.NewCall(call.ID(), name, call.OverloadID(), call.Args(), func(args ...ref.Val) ref.Val {
		a := args[0]
		b := args[1]
		switch {
		case name == operators.Modulo: // defined only for integers
			a = toInt(a)
			b = toInt(b)
		case isDouble(a) != isDouble(b):
			a = toDouble(a)
			b = toDouble(b)
			if name == operators.Divide && b.Equal(types.Double(0)) == types.True { // an error, as in integer division
				return types.NewErr("division by zero")
			}
		}
		return arithmetic[name](a, b)
	}), nil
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
