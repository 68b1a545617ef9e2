package filter

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/interpreter"

	"github.com/rowlock/rowlock/task"
)

const (
	// MaxText is the maximum length of an expression, in bytes.
	MaxText = 4 << 10
	// costLimit is the maximum cost of one evaluation, in CEL's units: about one per step, and one
	// per ten characters that a string function reads.
	costLimit = 200_000
	// maxPatterns is the expression length up to which regular expressions cannot exceed costLimit,
	// given that the longest string field has about 4 KiB.
	maxPatterns = 1 << 10
	// maxDepth is the maximum nesting depth of an expression.
	maxDepth = 50
)

// ErrCost is returned if an expression is too expensive to evaluate for a task.
var ErrCost = errors.New("the filter is too expensive to evaluate for this task: simplify it")

// Filter is a compiled expression. It is safe for concurrent use.
type Filter struct {
	text    string
	program cel.Program // nil if the filter selects all tasks
	mixed   cel.Program // program with mixedArithmetic; nil if the expression has no arithmetic or never needs CEL
	needs   Part
	quick   conditions

	searches map[string]textSearch
	readable func(queue string) bool // see RestrictSearch

	readsError bool
}

// environment returns the CEL environment that all expressions share. Creating it takes a few
// milliseconds.
var environment = sync.OnceValues(func() (*cel.Env, error) {
	options := []cel.EnvOption{
		cel.ParserRecursionLimit(maxDepth), cel.ParserExpressionSizeLimit(MaxText), cel.CrossTypeNumericComparisons(true),
	}
	for _, name := range Fields() {
		options = append(options, cel.Variable(name, fields[name].kind))
	}
	return cel.NewEnv(append(options, searchOptions()...)...)
})

// Compile compiles a boolean expression. An empty expression selects all tasks. Errors give the
// position of the problem and, where possible, a correction.
func Compile(text string) (*Filter, error) { return compile(text, true) }

// Stored compiles an expression that some version of this package has already accepted. Unlike
// Compile, it allows comparisons with unknown state and reason names, so that a stored filter keeps
// its meaning, and the extra length that OfPlan adds.
func Stored(text string) (*Filter, error) { return compile(text, false) }

func compile(text string, strict bool) (*Filter, error) {
	f := &Filter{text: text}
	if strings.TrimSpace(text) == "" {
		return f, nil
	}
	if strict && len(text) > MaxText {
		return nil, fmt.Errorf("the filter is %d bytes long: at most %d are allowed", len(text), MaxText)
	}
	env, err := environment()
	if err != nil {
		return nil, fmt.Errorf("create the filter environment: %w", err)
	}
	ast, issues := env.Parse(text)
	if issues.Err() == nil {
		if err := checkTypeGrowth(ast.NativeRep().Expr()); err != nil {
			return nil, err
		}
		ast, issues = env.Check(ast)
	}
	if issues.Err() != nil {
		ast = compileMixed(env, text, issues)
		if ast == nil {
			if right := fromSQL(text); right != text && compiles(env, right) {
				return nil, fmt.Errorf("the filter uses SQL operators: write %s", strings.ReplaceAll(right, "\n", " "))
			}
			return nil, describe(issues, text)
		}
	}
	if got := ast.OutputType(); !got.IsExactType(cel.BoolType) {
		return nil, fmt.Errorf("the filter has type %s but must be true or false: use a comparison, such as priority > 5", got)
	}
	if strict {
		if err := checkNames(ast.NativeRep()); err != nil {
			return nil, err
		}
	}
	for _, r := range ast.NativeRep().ReferenceMap() {
		name := strings.TrimPrefix(r.Name, ".") // a leading dot, as in .payload, selects a field that a loop variable shadows
		f.needs = max(f.needs, fields[name].part)
		f.readsError = f.readsError || name == errorField
	}
	if f.searches, err = searchesOf(ast.NativeRep()); err != nil {
		return nil, err
	}
	constant := patterns{}
	f.quick = conditionsOf(ast.NativeRep().Expr(), len(text) > maxPatterns, constant)
	f.program, err = newProgram(env, ast, cel.CustomDecoratorV2(constant.stoppable))
	if err != nil { // a function rejects a constant argument, such as an invalid regular expression
		return nil, fmt.Errorf("the filter cannot be evaluated: %w%s", err, hint(err.Error()))
	}
	if !f.quick.complete && hasArithmetic(ast.NativeRep().Expr()) {
		f.mixed, err = newProgram(env, ast, cel.CustomDecoratorV2(constant.stoppable), cel.CustomDecoratorV2(mixedArithmetic))
		if err != nil {
			return nil, fmt.Errorf("the filter cannot be evaluated: %w", err)
		}
	}
	return f, nil
}

// newProgram plans a checked expression with all cost limits.
func newProgram(env *cel.Env, ast *cel.Ast, decorators ...cel.ProgramOption) (cel.Program, error) {
	return env.Program(ast, append(decorators,
		cel.CustomDecoratorV2(chargeResults), cel.EvalOptions(cel.OptOptimize), cel.CostTracking(operandCost{}), cel.CostLimit(costLimit))...)
}

func compiles(env *cel.Env, text string) bool {
	ast, issues := env.Parse(text)
	if issues.Err() != nil || checkTypeGrowth(ast.NativeRep().Expr()) != nil {
		return false
	}
	_, issues = env.Check(ast)
	return issues.Err() == nil
}

// sqlWord matches an SQL operator. It also matches string literals and CEL operators, so that
// fromSQL leaves their contents unchanged.
var sqlWord = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[=!<>]=|<>|=|\b(?i:and|or|not)\b`)

// fromSQL replaces SQL operators with their CEL equivalents.
func fromSQL(text string) string {
	return sqlWord.ReplaceAllStringFunc(text, func(word string) string {
		switch strings.ToLower(word) {
		case "=":
			return "=="
		case "<>":
			return "!="
		case "and":
			return "&&"
		case "or":
			return "||"
		case "not":
			return "!"
		}
		return word
	})
}

// hints adds advice to the CEL error messages that contain a given substring.
var hints = []struct{ in, say string }{
	{"uration", `write durations as duration("1h30m")`},
	{"imestamp", `write times as timestamp("2026-01-31T00:00:00Z")`},
	{"(int, double)", "convert integers to floats, as in 2.0 or double(priority)"},
	{"(double, int)", "convert integers to floats, as in 2.0 or double(priority)"},
	{"token recognition error at: '=", "use == for equality"},
	{"token recognition error at: '‘", `enclose strings in straight quotes, "…"`},
	{"token recognition error at: '“", `enclose strings in straight quotes, "…"`},
}

// expectedTokens matches the list of acceptable tokens in a parser error.
var expectedTokens = regexp.MustCompile(` expecting \{.*\}`)

// plainWording replaces parser jargon in CEL's error messages.
var plainWording = strings.NewReplacer("token recognition error at:", "unexpected", "extraneous input", "unexpected", "mismatched input", "unexpected",
	"no viable alternative at input", "unexpected", " expecting <EOF>", ", expected the end of the filter", "'<EOF>'", "end")

func hint(message string) string {
	for _, h := range hints {
		if strings.Contains(message, h.in) {
			return ": " + h.say
		}
	}
	return ""
}

// maxIssues is the maximum number of errors that are reported for one expression.
const maxIssues = 3

// describe formats compilation errors and their positions as a single line.
func describe(issues *cel.Issues, text string) error {
	var problems []string
	fieldsToo := false
	for i, e := range issues.Errors() {
		if i == maxIssues {
			problems = append(problems, "and more")
			break
		}
		message := strings.TrimSuffix(strings.TrimSpace(e.Message), " (in container '')")
		message = strings.ReplaceAll(message, "undeclared reference to", "unknown name")
		fieldsToo = fieldsToo || message != e.Message
		at := fmt.Sprintf("column %d", e.Location.Column()+1)
		if strings.Contains(text, "\n") {
			at = fmt.Sprintf("line %d, %s", e.Location.Line(), at)
		}
		problems = append(problems, at+": "+plainWording.Replace(expectedTokens.ReplaceAllString(message, ": a value is missing"))+hint(message))
	}
	summary := "invalid filter at " + strings.Join(problems, "; at ")
	if fieldsToo {
		summary += ". The fields are " + fieldList()
	}
	return errors.New(summary)
}

// String returns the text of the expression.
func (f *Filter) String() string { return f.text }

// All reports whether the filter selects all tasks.
func (f *Filter) All() bool { return f == nil || f.program == nil }

// NeedsPayload reports whether evaluating the expression requires payloads.
func (f *Filter) NeedsPayload() bool { return f != nil && (f.needs == Payload || len(f.searches) > 0) }

// ReadsContents reports whether the expression refers to payloads or error messages. Searches do
// not count: see RestrictSearch.
func (f *Filter) ReadsContents() bool { return f != nil && (f.needs == Payload || f.readsError) }

// Label returns a label that every matching task has. Its key is empty if no such label is known.
func (f *Filter) Label() task.Label { return f.quick.label }

// Judge evaluates a filter for one task after another, at a fixed time. It is not safe for
// concurrent use.
type Judge struct {
	filter  *Filter
	subject subject
	sorted  task.Task // a placeholder task that Chance fills from a task.Sort
}

// At returns a Judge that evaluates the filter at the given time. The callback over is typically a
// context's Err method; evaluation stops when it returns an error. A nil filter matches all tasks.
func (f *Filter) At(now task.Time, over func() error) *Judge {
	if f == nil {
		f = &Filter{}
	}
	return &Judge{filter: f, subject: subject{now: now, searches: f.searches, readable: f.readable, limits: limits{checkCancel: over}}}
}

// Chance reports whether the tasks described by s all match, cannot match, or must be evaluated
// individually.
func (j *Judge) Chance(s *task.Sort) task.Chance {
	if j.filter.program == nil {
		return task.FullChance
	}
	j.sorted.Queue = s.Queue
	j.sorted.Kind = s.Kind
	j.sorted.State = s.State
	j.sorted.Priority = s.Priority
	j.reset(&j.sorted)
	j.subject.failed = s.Failed
	says := j.filter.quick.bySort(&j.subject)
	switch {
	case j.subject.stopErr != nil || says == undecided:
		return task.SomeChance
	case says == yes:
		return task.FullChance
	}
	return task.NoChance
}

// reset prepares the subject for evaluating t.
func (j *Judge) reset(t *task.Task) {
	s := &j.subject
	s.found = ""
	s.task = t
	s.failed = false
	s.exact = false
	s.rounded = false
	s.form = no
	s.steps = 0
	s.stopErr = nil
}

// May reports whether t may match, judging by the quick conditions for the given part. t must
// contain that part and the parts before it. A call takes a few microseconds, or longer if it reads
// a long payload.
func (j *Judge) May(t *task.Task, part Part) bool {
	j.subject.task = t
	for _, holds := range j.filter.quick.quick[part] {
		if holds(&j.subject) != yes {
			return false
		}
	}
	return true
}

// Asks reports whether May needs the given part of a task.
func (j *Judge) Asks(part Part) bool {
	return len(j.filter.quick.quick[part]) > 0 || part == Whole && j.filter.quick.search != ""
}

// Sure reports whether May alone determines the result, without the payload.
func (j *Judge) Sure() bool { return j.decided() && j.filter.quick.search == "" }

// decided reports whether a task matches if May holds for all its parts.
func (j *Judge) decided() bool {
	return j.filter.program == nil || j.filter.quick.complete && len(j.filter.quick.slow) == 0
}

// Match reports whether t matches. If t lacks a value that the expression reads, such as a label,
// it does not match unless the rest of the expression determines the result. The only errors are
// ErrCost and the error of the over function that was passed to At.
func (j *Judge) Match(t *task.Task) (bool, error) {
	for part := range j.filter.quick.quick {
		if !j.May(t, Part(part)) {
			return false, nil
		}
	}
	return j.Decide(t)
}

// Decide completes Match for a task that has passed May for every part.
func (j *Judge) Decide(t *task.Task) (bool, error) {
	if j.decided() {
		return true, nil
	}
	if err := j.subject.checkCancel(); err != nil {
		return false, err
	}
	j.reset(t)
	j.subject.found = j.filter.quick.search
	for _, holds := range j.filter.quick.slow {
		switch says := holds(&j.subject); {
		case j.subject.stopErr != nil:
			return false, j.subject.stopErr
		case says == undecided:
			return j.evaluate()
		case says != yes:
			return false, nil
		}
	}
	if j.filter.quick.complete {
		return true, nil
	}
	return j.evaluate()
}

// Match is Judge.Match for a single task.
func (f *Filter) Match(t *task.Task, now task.Time, over func() error) (bool, error) {
	return f.At(now, over).Match(t)
}

// evaluate evaluates the whole expression with CEL.
func (j *Judge) evaluate() (bool, error) {
	s := &j.subject
	defer func() {
		s.parsed = parsedPayload{}
		s.computed = nil
		s.results = nil
		s.built = 0
	}()
	v, _, err := j.filter.program.Eval(s)
	if err != nil && s.exact && s.stopErr == nil { // the exact integers may have failed in arithmetic with doubles
		s.rounded = true
		v, _, err = j.filter.program.Eval(s)
	}
	if err != nil && j.filter.mixed != nil && s.stopErr == nil && !tooCostly(err) {
		s.rounded = false
		v, _, err = j.filter.mixed.Eval(s)
	}
	if s.stopErr != nil {
		return false, s.stopErr
	}
	if err != nil {
		if tooCostly(err) {
			return false, ErrCost
		}
		return false, nil
	}
	yes, ok := v.Value().(bool)
	return ok && yes, nil
}

func tooCostly(err error) bool {
	var cancelled interpreter.EvalCancelledError
	return errors.As(err, &cancelled)
}
