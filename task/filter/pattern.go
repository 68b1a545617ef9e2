package filter

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"unicode/utf8"

	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"
)

const (
	// maxSteps limits the steps that a filter's regular expressions may take for one task, to a few
	// seconds of work. CEL's cost does not bound this work, because a short pattern with
	// repetitions can compile to a large program.
	maxSteps = 1 << 28
	// stepsPerCheck is the number of steps between checks for cancellation. They take a few
	// milliseconds.
	stepsPerCheck = 1 << 18
	// maxSortSteps is the largest program size of a regular expression that Judge.Chance evaluates,
	// because it may run for thousands of kinds.
	maxSortSteps = 1000
)

// pattern is a regular expression whose matching can be cancelled.
type pattern struct {
	text  *regexp.Regexp
	steps int // the maximum number of steps per input character
	size  int // see maxPatternSize
}

// maxPatternSize limits the total size of a filter's constant regular expressions, and separately
// of those computed for one task. The unit is about one instruction of the compiled program.
const maxPatternSize = 20_000

var errPatternSize = fmt.Errorf("its regular expressions are too large: the limit is %d characters with repetitions expanded", maxPatternSize)

// patterns caches compiled regular expressions by their source.
type patterns map[string]*pattern

func (ps patterns) get(text string) (*pattern, error) {
	if p := ps[text]; p != nil {
		return p, nil
	}
	available := maxPatternSize
	for _, p := range ps {
		available -= p.size
	}
	p, err := newPattern(text, available)
	if err == nil {
		ps[text] = p
	}
	return p, err
}

func newPattern(text string, available int) (*pattern, error) {
	if len(text) > MaxText {
		return nil, errPatternSize
	}
	tree, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	const base = 8
	size := base + expandedSize(tree)*(1+tree.MaxCap()/16) // each thread of the matcher stores all capture groups
	if size > available {
		return nil, errPatternSize
	}
	compiled, err := regexp.Compile(text)
	if err != nil {
		return nil, err
	}
	steps, err := types.RegexProgramSize(text)
	return &pattern{compiled, steps, size}, err
}

// expandedSize estimates the size of a compiled regular expression without compiling it.
func expandedSize(re *syntax.Regexp) int {
	size := 0
	for _, sub := range re.Sub {
		size += expandedSize(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpCharClass:
		return 1 + len(re.Rune)/64
	case syntax.OpRepeat:
		return size*max(re.Min, re.Max, 1) + max(re.Max-re.Min, 1)
	case syntax.OpConcat:
		return size
	}
	return size + 1 + len(re.Sub)
}

// computedPattern compiles a regular expression that depends on the task.
func (s *subject) computedPattern(text string) (*pattern, error) {
	if s.computed == nil {
		s.computed = patterns{}
	}
	p, err := s.computed.get(text)
	// An invalid pattern is not cached, so each attempt to parse it is charged.
	if errors.Is(err, errPatternSize) || (err != nil && !s.build(len(text)*maxBuilt/maxPatternSize)) {
		s.stopErr = ErrCost
	}
	return p, err
}

// in reports whether the pattern matches text. The result is meaningless if s.stopErr is set
// afterwards.
func (p *pattern) in(text string, s *subject) bool {
	if len(text) < stepsPerCheck/p.steps {
		return s.spend(len(text)*p.steps) && p.text.MatchString(text)
	}
	return p.text.MatchReader(&interruptible{text: text, every: stepsPerCheck/p.steps + 1, steps: p.steps, subject: s})
}

// interruptible is an io.RuneReader that returns io.EOF early if the evaluation is cancelled or
// exceeds maxSteps.
type interruptible struct {
	text    string
	every   int // the number of characters between checks
	steps   int // the steps charged per character
	read    int
	subject *subject
}

// ReadRune implements io.RuneReader.
func (t *interruptible) ReadRune() (rune, int, error) {
	t.read++
	if (t.read%t.every == 0 && !t.subject.spend(t.every*t.steps)) || t.text == "" {
		return 0, 0, io.EOF
	}
	r, size := utf8.DecodeRuneInString(t.text)
	t.text = t.text[size:]
	return r, size, nil
}

// limits tracks the resources that an evaluation has used and whether it must stop.
type limits struct {
	checkCancel func() error // returns an error once the caller has given up
	steps       int          // an upper bound on the steps that regular expressions have taken
	built       int          // see maxBuilt
	stopErr     error        // the reason that the evaluation was stopped; its result is then meaningless
}

// spend charges for steps, and reports whether the evaluation may continue.
func (l *limits) spend(steps int) bool {
	l.steps += steps
	if l.stopErr == nil {
		l.stopErr = l.checkCancel()
	}
	if l.stopErr == nil && l.steps > maxSteps {
		l.stopErr = ErrCost
	}
	return l.stopErr == nil
}

// matchesCall implements CEL's matches function with patterns that can be cancelled.
type matchesCall struct {
	call     interpreter.InterpretableCall
	constant *pattern // nil if the pattern is computed for each task
}

// stoppable is a decorator that replaces each call of matches with a matchesCall.
func (ps patterns) stoppable(i interpreter.InterpretableV2) (interpreter.InterpretableV2, error) {
	call, ok := i.(interpreter.InterpretableCall)
	if !ok || call.Function() != overloads.Matches || len(call.Args()) != 2 {
		return i, nil
	}
	m := &matchesCall{call: call}
	if c, ok := call.Args()[1].(interpreter.InterpretableConst); ok {
		text, ok := c.Value().(types.String)
		if !ok {
			return i, nil
		}
		var err error
		if m.constant, err = ps.get(string(text)); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// ID implements interpreter.Interpretable.
func (m *matchesCall) ID() int64 { return m.call.ID() }

// Eval implements interpreter.Interpretable.
func (m *matchesCall) Eval(vars interpreter.Activation) ref.Val {
	frame, err := interpreter.NewExecutionFrame(vars)
	if err != nil {
		return types.WrapErr(err)
	}
	defer frame.Close()
	return m.Exec(frame)
}

// Exec implements interpreter.InterpretableV2.
func (m *matchesCall) Exec(frame *interpreter.ExecutionFrame) ref.Val {
	return interpreter.NewCall(m.call.ID(), m.call.Function(), m.call.OverloadID(), m.call.Args(), func(args ...ref.Val) ref.Val {
		self, _ := frame.ResolveName(subjectName)
		s, _ := self.(*subject)
		text, ok := args[0].(types.String)
		expression, too := args[1].(types.String)
		if s == nil || !ok || !too {
			return types.NoSuchOverloadErr()
		}
		if !s.spend(0) {
			return types.WrapErr(s.stopErr)
		}
		p := m.constant
		if p == nil {
			var err error
			if p, err = s.computedPattern(string(expression)); err != nil {
				return types.WrapErr(err)
			}
		}
		return types.Bool(p.in(string(text), s))
	}).Exec(frame)
}
