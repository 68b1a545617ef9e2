package filter

import (
	"math"
	"time"
	"unicode/utf8"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
)

// number compiles an integer expression. It returns nil if e is not one, or if only CEL can
// evaluate it.
func (p *compiler) number(e ast.Expr) value[int64] {
	switch e.Kind() {
	case ast.LiteralKind:
		if n, ok := e.AsLiteral().(types.Int); ok {
			return func(*subject) (int64, bool) { return int64(n), true }
		}
	case ast.IdentKind:
		if get := fields[e.AsIdent()].number; get != nil && p.useField(e.AsIdent()) {
			return func(s *subject) (int64, bool) { return get(s), true }
		}
	case ast.CallKind:
		c := e.AsCall()
		if c.FunctionName() == overloads.Size {
			return p.size(c)
		}
		if calculate := calculations[c.FunctionName()]; calculate != nil && len(c.Args()) == 2 {
			return combine(p.number(c.Args()[0]), p.number(c.Args()[1]), calculate)
		}
	}
	return nil
}

// size compiles a call of size on a string, which counts characters.
func (p *compiler) size(c ast.CallExpr) value[int64] {
	of := c.Args()
	if c.IsMemberFunction() {
		of = []ast.Expr{c.Target()}
	}
	if len(of) != 1 {
		return nil
	}
	text := p.text(of[0])
	if text == nil {
		return nil
	}
	return func(s *subject) (int64, bool) {
		t, there := text(s)
		return int64(utf8.RuneCountInString(t)), there
	}
}

// duration compiles a duration expression. It returns nil if e is not one, or if only CEL can
// evaluate it.
func (p *compiler) duration(e ast.Expr) value[time.Duration] {
	if d, ok := constant(e).(types.Duration); ok {
		return func(*subject) (time.Duration, bool) { return d.Duration, true }
	}
	switch e.Kind() {
	case ast.IdentKind:
		if since := fields[e.AsIdent()].since; since != nil && p.useField(e.AsIdent()) {
			return func(s *subject) (time.Duration, bool) {
				at := since(s)
				return s.elapsed(at), at != 0
			}
		}
	case ast.CallKind:
		if c := e.AsCall(); c.FunctionName() == operators.Subtract && len(c.Args()) == 2 {
			return combine(p.timestamp(c.Args()[0]), p.timestamp(c.Args()[1]), func(a, b time.Time) (time.Duration, bool) {
				d := a.Sub(b)
				return d, d != math.MinInt64 && d != math.MaxInt64 // Sub saturates on overflow
			})
		}
	}
	return nil
}

// timestamp compiles a timestamp constant or field. It returns nil for other expressions.
func (p *compiler) timestamp(e ast.Expr) value[time.Time] {
	if t, ok := constant(e).(types.Timestamp); ok {
		return func(*subject) (time.Time, bool) { return t.Time, true }
	}
	if e.Kind() != ast.IdentKind {
		return nil
	}
	if get := fields[e.AsIdent()].at; get != nil && p.useField(e.AsIdent()) {
		return func(s *subject) (time.Time, bool) {
			at := get(s)
			return time.UnixMicro(at), at != 0
		}
	}
	return nil
}

func combine[A, B any](a, b value[A], with func(a, b A) (B, bool)) value[B] {
	if a == nil || b == nil {
		return nil
	}
	return func(s *subject) (none B, ok bool) {
		x, there := a(s)
		y, too := b(s)
		if !there || !too {
			return none, false
		}
		return with(x, y)
	}
}

// calculations implements integer arithmetic. Each function returns false if the result is
// undefined or overflows 64 bits.
var calculations = map[string]func(a, b int64) (int64, bool){
	operators.Add:      func(a, b int64) (int64, bool) { return a + b, (a+b > a) == (b > 0) },
	operators.Subtract: func(a, b int64) (int64, bool) { return a - b, (a-b < a) == (b > 0) },
	operators.Multiply: func(a, b int64) (int64, bool) {
		if a == 0 || b == 0 {
			return 0, true
		}
		c := a * b
		return c, c/b == a && (a != -1 || b != math.MinInt64) && (b != -1 || a != math.MinInt64)
	},
	operators.Divide: func(a, b int64) (int64, bool) {
		if b == 0 || (a == math.MinInt64 && b == -1) {
			return 0, false
		}
		return a / b, true
	},
	operators.Modulo: func(a, b int64) (int64, bool) {
		if b == 0 || (a == math.MinInt64 && b == -1) {
			return 0, false
		}
		return a % b, true
	},
}
