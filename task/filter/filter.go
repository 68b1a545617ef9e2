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
	// MaxText is how long an expression may be, in bytes.
	MaxText = 4 << 10
	// costLimit is what one evaluation may cost, in CEL's units: about one for each step, and one for ten characters that a
	// function on texts looks at.
	costLimit = 200_000
	// maxPatterns is how long an expression may be so that its regular expressions never exceed costLimit: the longest text of a field has
	// some 4 KiB.
	maxPatterns = 1 << 10
	// maxDepth is how deep an expression may be nested.
	maxDepth = 50
)

// ErrCost says that an expression was too costly to evaluate for a task.
var ErrCost = errors.New("the filter is too expensive to evaluate for this task: simplify it")

// Filter is a compiled expression. It is safe for use by many goroutines.
type Filter struct {
	text    string
	program cel.Program // nil: selects all
	mixed   cel.Program // the same, with arithmetic that takes whole numbers and fractions together; nil: it has none, or does without CEL
	needs   Part
	quick   conditions

	searches map[string]textSearch
	readable func(queue string) bool // see RestrictSearch

	readsError bool
}

// environment is what all expressions are compiled in; to make it takes some milliseconds.
var environment = sync.OnceValues(func() (*cel.Env, error) {
	options := []cel.EnvOption{
		cel.ParserRecursionLimit(maxDepth), cel.ParserExpressionSizeLimit(MaxText), cel.CrossTypeNumericComparisons(true),
	}
	for _, name := range Fields() {
		options = append(options, cel.Variable(name, fields[name].kind))
	}
	return cel.NewEnv(append(options, searchOptions()...)...)
})

// Compile checks an expression, which must yield true or false; "" selects all tasks. The error says where in the text it
// is, and what would be right.
func Compile(text string) (*Filter, error) { return compile(text, true) }

// Stored compiles an expression that a version of this package has accepted: names that there aren't select nothing, as they did.
func Stored(text string) (*Filter, error) { return compile(text, false) }

func compile(text string, strict bool) (*Filter, error) {
	f := &Filter{text: text}
	if strings.TrimSpace(text) == "" {
		return f, nil
	}
	if len(text) > MaxText {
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
		if ast = compileMixed(env, text, issues); ast == nil {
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
		name := strings.TrimPrefix(r.Name, ".") // .payload is the field where a loop variable shadows it
		f.needs = max(f.needs, fields[name].part)
		f.readsError = f.readsError || name == errorField
	}
	if f.searches, err = searchesOf(ast.NativeRep()); err != nil {
		return nil, err
	}
	constant := patterns{}
	f.quick = conditionsOf(ast.NativeRep().Expr(), len(text) > maxPatterns, constant)
	f.program, err = newProgram(env, ast, cel.CustomDecoratorV2(constant.stoppable))
	if err != nil { // a constant that a function doesn't take, such as a bad regular expression
		return nil, fmt.Errorf("the filter cannot be evaluated: %w%s", err, hint(err.Error()))
	}
	if !f.quick.whole && calculates(ast.NativeRep().Expr()) {
		f.mixed, err = newProgram(env, ast, cel.CustomDecoratorV2(constant.stoppable), cel.CustomDecoratorV2(mixing))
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

// sqlWord is an operator of SQL, or what has none: a text, or an operator of CEL.
var sqlWord = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[=!<>]=|<>|=|\b(?i:and|or|not)\b`)

// fromSQL writes the operators of SQL as CEL has them.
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

// hints say how to write what CEL's messages only name.
var hints = []struct{ in, say string }{
	{"uration", `write durations as duration("1h30m")`},
	{"imestamp", `write times as timestamp("2026-01-31T00:00:00Z")`},
	{"(int, double)", "convert integers to floats, as in 2.0 or double(priority)"},
	{"(double, int)", "convert integers to floats, as in 2.0 or double(priority)"},
	{"token recognition error at: '=", "use == for equality"},
	{"token recognition error at: '‘", `enclose strings in straight quotes, "…"`},
	{"token recognition error at: '“", `enclose strings in straight quotes, "…"`},
}

// expected is a list of all that a parser would take.
var expected = regexp.MustCompile(` expecting \{.*\}`)

// plain says without the words of parsers what CEL's messages say.
var plain = strings.NewReplacer("token recognition error at:", "unexpected", "extraneous input", "unexpected", "mismatched input", "unexpected",
	"no viable alternative at input", "unexpected", " expecting <EOF>", ", expected the end of the filter", "'<EOF>'", "end")

func hint(message string) string {
	for _, h := range hints {
		if strings.Contains(message, h.in) {
			return ": " + h.say
		}
	}
	return ""
}

// maxIssues is how many errors of one text are told.
const maxIssues = 3

// describe says in one line what is wrong and where.
func describe(issues *cel.Issues, text string) error {
	var said []string
	fieldsToo := false
	for i, e := range issues.Errors() {
		if i == maxIssues {
			said = append(said, "and more")
			break
		}
		message := strings.TrimSuffix(strings.TrimSpace(e.Message), " (in container '')")
		message = strings.ReplaceAll(message, "undeclared reference to", "unknown name")
		fieldsToo = fieldsToo || message != e.Message
		at := fmt.Sprintf("column %d", e.Location.Column()+1)
		if strings.Contains(text, "\n") {
			at = fmt.Sprintf("line %d, %s", e.Location.Line(), at)
		}
		said = append(said, at+": "+plain.Replace(expected.ReplaceAllString(message, ": a value is missing"))+hint(message))
	}
	answer := "invalid filter at " + strings.Join(said, "; at ")
	if fieldsToo {
		answer += ". The fields are " + fieldList()
	}
	return errors.New(answer)
}

// String is the expression's text.
func (f *Filter) String() string { return f.text }

// All reports whether the filter selects all tasks.
func (f *Filter) All() bool { return f == nil || f.program == nil }

// NeedsPayload reports whether the expression looks into payloads.
func (f *Filter) NeedsPayload() bool { return f != nil && (f.needs == Payload || len(f.searches) > 0) }

// ReadsContents reports whether the expression refers to payloads or error messages. Searches do not count: see RestrictSearch.
func (f *Filter) ReadsContents() bool { return f != nil && (f.needs == Payload || f.readsError) }

// Label is one that all tasks have that match; without a key: it isn't known of any.
func (f *Filter) Label() task.Label { return f.quick.label }

// Judge holds tasks against a filter, one after the other, as of a moment. It isn't for concurrent use.
type Judge struct {
	filter  *Filter
	subject subject
	sorted  task.Task // for Chance
}

// At returns a judge of a moment, who works until over returns an error, such as a context's Err. Without a filter all tasks match.
func (f *Filter) At(now task.Time, over func() error) *Judge {
	if f == nil {
		f = &Filter{}
	}
	return &Judge{filter: f, subject: subject{now: now, searches: f.searches, readable: f.readable, limits: limits{over: over}}}
}

// Chance says what is known of all tasks of a sort.
func (j *Judge) Chance(s *task.Sort) task.Chance {
	if j.filter.program == nil {
		return task.FullChance
	}
	j.sorted.Queue, j.sorted.Kind, j.sorted.State, j.sorted.Priority = s.Queue, s.Kind, s.State, s.Priority
	j.hold(&j.sorted)
	j.subject.failed = s.Failed
	says := j.filter.quick.sort(&j.subject)
	switch {
	case j.subject.ended != nil || says == open:
		return task.SomeChance
	case says == yes:
		return task.FullChance
	}
	return task.NoChance
}

// hold begins with another task.
func (j *Judge) hold(t *task.Task) {
	s := &j.subject
	s.found = ""
	s.task, s.failed, s.exact, s.rounded, s.form, s.steps, s.ended = t, false, false, false, no, 0, nil
}

// May reports whether a task may match of which a part is known, and those before it, as far as that is seen within some microseconds. A long
// payload takes longer.
func (j *Judge) May(t *task.Task, part Part) bool {
	j.subject.task = t
	for _, holds := range j.filter.quick.quick[part] {
		if holds(&j.subject) != yes {
			return false
		}
	}
	return true
}

// Asks reports whether May has something to look for in a part.
func (j *Judge) Asks(part Part) bool {
	return len(j.filter.quick.quick[part]) > 0 || part == Whole && j.filter.quick.search != ""
}

// Sure reports whether May says all that there is to say, without the payload.
func (j *Judge) Sure() bool { return j.decided() && j.filter.quick.search == "" }

// decided reports whether a task matches if May holds for all its parts.
func (j *Judge) decided() bool {
	return j.filter.program == nil || j.filter.quick.whole && len(j.filter.quick.slow) == 0
}

// Match reports whether a task matches. What it lacks, a label say, makes the expression false, as long as the rest doesn't decide otherwise.
// The only errors are ErrCost and that of over.
func (j *Judge) Match(t *task.Task) (bool, error) {
	for part := range j.filter.quick.quick {
		if !j.May(t, Part(part)) {
			return false, nil
		}
	}
	return j.Decide(t)
}

// Decide is Match for a task that may match by all its parts.
func (j *Judge) Decide(t *task.Task) (bool, error) {
	if j.decided() {
		return true, nil
	}
	if err := j.subject.over(); err != nil {
		return false, err
	}
	j.hold(t)
	j.subject.found = j.filter.quick.search
	for _, holds := range j.filter.quick.slow {
		switch says := holds(&j.subject); {
		case j.subject.ended != nil:
			return false, j.subject.ended
		case says == open:
			return j.evaluate()
		case says != yes:
			return false, nil
		}
	}
	if j.filter.quick.whole {
		return true, nil
	}
	return j.evaluate()
}

// Match is Judge.Match for a single task.
func (f *Filter) Match(t *task.Task, now task.Time, over func() error) (bool, error) {
	return f.At(now, over).Match(t)
}

// evaluate asks CEL.
func (j *Judge) evaluate() (bool, error) {
	s := &j.subject
	defer func() { s.parsed, s.computed, s.results, s.built = parsedPayload{}, nil, nil, 0 }()
	v, _, err := j.filter.program.Eval(s)
	if err != nil && s.exact && s.ended == nil { // arithmetic with fractions has no place for whole numbers
		s.rounded = true
		v, _, err = j.filter.program.Eval(s)
	}
	if err != nil && j.filter.mixed != nil && s.ended == nil && !tooCostly(err) {
		s.rounded = false
		v, _, err = j.filter.mixed.Eval(s)
	}
	if s.ended != nil {
		return false, s.ended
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
