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

// CEL charges one unit for a call whose operand types are unknown at compile time, as all of a
// payload's are, and a constant for a list or map of any size. This file charges for the size of
// the values that a filter builds and reads.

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
	case traits.MutableLister: // the accumulator of a macro, whose elements were charged when they were added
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

// chargeResults wraps the steps that build a value. Steps with only constant operands are left for
// CEL to fold.
func chargeResults(i interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	var operands []interpreter.InterpretableV2
	switch step := i.(type) {
	case interpreter.InterpretableConstructor:
		operands = step.InitVals()
	case interpreter.InterpretableCall:
		switch step.Function() {
		case operators.Add, overloads.TypeConvertString, overloads.TypeConvertBytes:
			operands = step.Args()
		}
	}
	for _, operand := range operands {
		if _, constant := operand.(interpreter.InterpretableConst); !constant {
			return &charged{i}, nil
		}
	}
	return i, nil
}

// charged is a step whose result counts towards maxBuilt.
type charged struct{ interpreter.InterpretableV2 }

// Eval implements interpreter.Interpretable.
func (c *charged) Eval(vars interpreter.Activation) ref.Val {
	return interpreter.EvalActivation(vars, c.Exec)
}

// Exec implements interpreter.InterpretableV2.
func (c *charged) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	v := c.InterpretableV2.Exec(frame)
	self, _ := frame.ResolveName(subjectName)
	if s, ok := self.(*subject); ok && !s.build(sizeOf(v, maxBuilt-s.built)) {
		// This is how CEL cancels an evaluation. An error value would be absorbed by || and exists.
		panic(interpreter.EvalCancelledError{Cause: interpreter.CostLimitExceeded, Message: ErrCost.Error()})
	}
	return v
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
	size := 0
	switch function {
	case operators.Add, overloads.Contains, overloads.StartsWith, overloads.EndsWith, overloads.Matches:
	case operators.Equals, operators.NotEquals:
		if t := args[0].Type(); t == args[1].Type() && (t == types.ListType || t == types.MapType) {
			size = sizeOf(args[0], maxBuilt)
		}
	case operators.In:
		if args[1].Type() == types.ListType {
			size = sizeOf(args[1], maxBuilt)
		}
	default: // conversions, ordering and size
		for _, arg := range args {
			if t := arg.Type(); t == types.StringType || t == types.BytesType {
				size += sizeOf(arg, maxBuilt)
			}
		}
	}
	if size < bytesPerUnit {
		return nil
	}
	return new(uint64(size / bytesPerUnit))
}

const (
	maxNesting  = 32
	maxDoubling = 4
)

// checkTypeGrowth rejects expressions whose types would be too large for the type checker, which
// has no limit of its own. Macro variables let types build on each other: each .map(a, [a]) adds a
// level, and each .map(a, {a: a}) doubles the size.
func checkTypeGrowth(root ast.Expr) error {
	macros := 0
	nesting := 0
	doubling := 0
	nests := func(e ast.Expr) bool { return e.Kind() != ast.LiteralKind }
	ast.PreOrderVisit(root, ast.NewExprVisitor(func(e ast.Expr) {
		switch e.Kind() {
		case ast.ComprehensionKind:
			macros++
		case ast.ListKind:
			if slices.ContainsFunc(e.AsList().Elements(), nests) {
				nesting++
			}
		case ast.MapKind:
			entries := e.AsMap().Entries()
			if len(entries) == 0 || slices.ContainsFunc(entries, func(e ast.EntryExpr) bool { return nests(e.AsMapEntry().Key()) }) {
				doubling++
			}
			if slices.ContainsFunc(entries, func(e ast.EntryExpr) bool { return nests(e.AsMapEntry().Value()) }) {
				nesting++
			}
		case ast.CallKind:
			if e.AsCall().FunctionName() == overloads.TypeConvertType {
				nesting++
			}
		}
	}))
	if nesting > maxNesting || (macros > 0 && doubling > maxDoubling) {
		return fmt.Errorf("the filter is too complex: use at most %d computed lists, maps and types, and at most %d maps without constant keys",
			maxNesting, maxDoubling)
	}
	return nil
}
