package filter

import (
	"fmt"
	"slices"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/common/types/traits"
	"cel.dev/cel-go/interpreter"
)

// CEL stops an evaluation whose cost exceeds a limit. But it charges only one unit for a call whose
// operand types are unknown at compile time, as all of a payload's are, and a constant for a list
// or map of any size. A short filter could therefore exhaust the memory or run for a long time.
// This file adds three limits:
//
//   - chargeResults counts the bytes of the values that a filter builds, up to maxBuilt.
//   - operandCost adds the size of the values that it reads to CEL's own cost.
//   - checkTypeGrowth bounds the work of CEL's type checker, before the filter is compiled.
//
// CEL is the Common Expression Language, in which filters are written. A step is one operation of a
// compiled expression, and the subject is the task under evaluation, with the state of its limits.

const (
	// maxBuilt limits the total size, in bytes, of the values that a filter builds for one task.
	maxBuilt = 4 << 20
	// elementSize is charged for each element of a list or map, in addition to its contents.
	elementSize = 16
	// bytesPerUnit converts the size of operands to CEL's cost units.
	bytesPerUnit = 100
)

// sizeOf returns the size of a value. It stops counting once the size exceeds limit. Shared values
// count each time they occur, because comparisons visit them each time.
func sizeOf(v ref.Val, limit int) int {
	switch v := v.(type) {
	case types.String:
		return len(v)
	case types.Bytes:
		return len(v)
	case traits.MutableLister:
		// This is the accumulator of a macro. Its elements were charged when they were added.
		return 0
	case traits.Iterable:
		size := 0
		entries, isMap := v.(traits.Mapper)
		for it := v.Iterator(); size <= limit && it.HasNext() == types.True; {
			element := it.Next()
			size += elementSize + sizeOf(element, limit-size)
			if isMap {
				size += elementSize + sizeOf(entries.Get(element), limit-size)
			}
		}
		return size
	}
	return 0
}

// chargeResults is a decorator that wraps the steps that build a value. Steps with only constant
// operands are left for CEL to fold.
func chargeResults(step interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	for _, operand := range builtFrom(step) {
		if _, constant := operand.(interpreter.InterpretableConst); !constant {
			return &charged{step}, nil
		}
	}
	return step, nil
}

// builtFrom returns the operands of a step that builds a list, map, string or byte string. It
// returns nil for other steps.
func builtFrom(step interpreter.InterpretableV2) []interpreter.InterpretableV2 {
	switch step := step.(type) {
	case interpreter.InterpretableConstructor:
		return step.InitVals()
	case interpreter.InterpretableCall:
		switch step.Function() {
		case operators.Add, overloads.TypeConvertString, overloads.TypeConvertBytes:
			return step.Args()
		}
	}
	return nil
}

// charged is a step whose result counts towards maxBuilt.
type charged struct{ interpreter.InterpretableV2 }

// Eval implements interpreter.Interpretable.
func (c *charged) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *charged) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	result := c.InterpretableV2.Exec(frame)
	resolved, _ := frame.ResolveName(subjectName)
	s, ok := resolved.(*subject)
	if !ok {
		return result
	}

	size := sizeOf(result, maxBuilt-s.built)
	mayContinue := s.build(size)
	if !mayContinue {
		// This is how CEL cancels an evaluation. An error value would be absorbed by || and exists.
		panic(interpreter.EvalCancelledError{
			Cause:   interpreter.CostLimitExceeded,
			Message: ErrCost.Error(),
		})
	}
	return result
}

// build charges for a value, and reports whether the evaluation may continue.
func (l *limits) build(size int) bool {
	l.built += size
	if l.built > maxBuilt && l.stopErr == nil {
		l.stopErr = ErrCost
	}
	return l.stopErr == nil
}

// operandCost charges for the calls that read their operands in full.
type operandCost struct{}

// CallCost implements interpreter.ActualCostEstimator. A nil result keeps CEL's own estimate.
func (operandCost) CallCost(function, _ string, args []ref.Val, _ ref.Val) *uint64 {
	size := bytesRead(function, args)
	if size < bytesPerUnit {
		return nil
	}
	return new(uint64(size / bytesPerUnit))
}

// bytesRead returns the size of the operands for which a call is charged.
func bytesRead(function string, args []ref.Val) (size int) {
	switch function {
	case operators.Add, overloads.Contains, overloads.StartsWith, overloads.EndsWith, overloads.Matches:
		return 0 // these keep CEL's own estimate

	case operators.Equals, operators.NotEquals:
		leftType := args[0].Type()
		isContainer := leftType == types.ListType || leftType == types.MapType
		if isContainer && leftType == args[1].Type() {
			return sizeOf(args[0], maxBuilt)
		}
		return 0

	case operators.In:
		if args[1].Type() == types.ListType {
			return sizeOf(args[1], maxBuilt)
		}
		return 0
	}

	// The other functions are conversions, ordering and size.
	for _, arg := range args {
		if t := arg.Type(); t == types.StringType || t == types.BytesType {
			size += sizeOf(arg, maxBuilt)
		}
	}
	return size
}

// The limits on the counts of a typeGrowth. maxDoubling applies only to expressions with a macro.
const (
	maxNesting  = 32
	maxDoubling = 4
)

// checkTypeGrowth rejects expressions whose types would be too large for the type checker, which
// has no limit of its own. Macro variables let types build on each other: each .map(a, [a]) adds a
// level, and each .map(a, {a: a}) doubles the size.
func checkTypeGrowth(root ast.Expr) error {
	var growth typeGrowth
	ast.PreOrderVisit(root, ast.NewExprVisitor(growth.count))

	tooDeep := growth.nesting > maxNesting
	tooWide := growth.macros > 0 && growth.doubling > maxDoubling
	if tooDeep || tooWide {
		return fmt.Errorf(
			"the filter is too complex: use at most %d computed lists, maps and types, and at most %d maps without constant keys",
			maxNesting, maxDoubling)
	}
	return nil
}

// typeGrowth counts the subexpressions that can make a type larger.
type typeGrowth struct {
	macros   int // macros with a variable, such as map and exists
	nesting  int // lists and maps with a computed element or value, and calls of type()
	doubling int // maps without constant keys, which includes empty ones
}

// count adds one subexpression, without its operands.
func (g *typeGrowth) count(e ast.Expr) {
	switch e.Kind() {
	case ast.ComprehensionKind:
		g.macros++
	case ast.ListKind:
		if slices.ContainsFunc(e.AsList().Elements(), isComputed) {
			g.nesting++
		}
	case ast.MapKind:
		entries := e.AsMap().Entries()
		if len(entries) == 0 || slices.ContainsFunc(entries, hasComputedKey) {
			g.doubling++
		}
		if slices.ContainsFunc(entries, hasComputedValue) {
			g.nesting++
		}
	case ast.CallKind:
		if e.AsCall().FunctionName() == overloads.TypeConvertType {
			g.nesting++
		}
	}
}

func isComputed(e ast.Expr) bool            { return e.Kind() != ast.LiteralKind }
func hasComputedKey(e ast.EntryExpr) bool   { return isComputed(e.AsMapEntry().Key()) }
func hasComputedValue(e ast.EntryExpr) bool { return isComputed(e.AsMapEntry().Value()) }
