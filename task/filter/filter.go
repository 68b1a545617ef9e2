package filter

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"cel.dev/cel-go/cel"

	"github.com/rowlock/rowlock/task"
)

// A filter is an expression in CEL, the Common Expression Language. It may be evaluated for
// millions of tasks, and CEL's interpreter would dominate such a scan. An expression is therefore
// compiled twice. Its terms are the operands of its top-level && operators, and those that are
// simple enough become conditions, which are Go functions (condition.go). The whole expression also
// becomes a CEL program, which runs only if the conditions do not determine the result.
//
// This file compiles a Filter. judge.go evaluates it, and compile_error.go explains why an
// expression does not compile.

// Limits of an expression.
const (
	// MaxText is the maximum length of an expression, in bytes.
	MaxText = 4 << 10
	// costLimit is the maximum cost of one evaluation, in CEL's units: about one per step, and one
	// per ten characters that a string function reads.
	costLimit = 200_000
	// maxShortLength is the length in bytes up to which an expression is short. The regular
	// expressions in a short expression cannot exceed costLimit, given that the longest string field
	// has about 4 KiB. They can therefore run as conditions. In a longer expression they are left to
	// CEL, which tracks their cost.
	maxShortLength = 1 << 10
	// maxDepth is the maximum nesting depth of an expression.
	maxDepth = 50
)

// ErrCost is returned if an expression is too expensive to evaluate for a task.
var ErrCost = errors.New("the filter is too expensive to evaluate for this task: simplify it")

// Filter is a compiled expression. It is safe for concurrent use.
type Filter struct {
	text string

	// conditions has the terms of the expression that can be evaluated without CEL.
	conditions conditions
	// program evaluates the whole expression. It is nil if the filter selects all tasks.
	program cel.Program
	// mixedProgram is a variant of program that allows arithmetic between an integer and a double,
	// which standard CEL rejects. It runs only after program has failed. It is nil if the expression
	// has no arithmetic, or if the conditions cover all of it.
	mixedProgram cel.Program

	// neededPart is how much of a task the expression reads. Each Part includes the earlier ones.
	neededPart Part

	readsError bool // the expression refers to a task's error message

	// searches has the parsed argument of each call of search() in the expression, by its text.
	searches map[string]textSearch

	// isReadable reports whether search() may read the contents of a queue's tasks, and not only
	// their metadata. If it is nil, all queues are readable. RestrictSearch sets it.
	isReadable func(queue string) bool
}

// Compile compiles a boolean expression. An empty expression selects all tasks. Errors give the
// position of the problem and, where possible, a correction.
func Compile(text string) (*Filter, error) { return compile(text, true /* strict */) }

// Stored compiles an expression that some version of this package has already accepted. Unlike
// Compile, it allows comparisons with unknown state and reason names, so that a stored filter keeps
// its meaning. CEL's parser still limits the length of the expression to MaxText.
func Stored(text string) (*Filter, error) { return compile(text, false /* strict */) }

// String returns the text of the expression.
func (f *Filter) String() string { return f.text }

// All reports whether the filter selects all tasks.
func (f *Filter) All() bool { return f == nil || f.program == nil }

// NeedsPayload reports whether evaluating the expression requires payloads.
func (f *Filter) NeedsPayload() bool {
	return f != nil && (f.neededPart == Payload || len(f.searches) > 0)
}

// ReadsContents reports whether the expression refers to payloads or error messages. Calls of
// search() do not count, because RestrictSearch can limit them to metadata.
func (f *Filter) ReadsContents() bool {
	return f != nil && (f.neededPart == Payload || f.readsError)
}

// Label returns a label that every matching task has. Its key is empty if no such label is known.
func (f *Filter) Label() task.Label { return f.conditions.label }

// Batch returns the batch of every matching task, or 0 if the filter requires none.
func (f *Filter) Batch() task.ID {
	if f.All() {
		return 0
	}
	return f.conditions.batch
}

// HasOneCause reports whether the expression requires one fingerprint of every matching task.
func (f *Filter) HasOneCause() bool { return !f.All() && f.conditions.oneCause }

// compile implements Compile if strict is set, and otherwise Stored.
func compile(text string, strict bool) (*Filter, error) {
	filter := &Filter{text: text}
	if strings.TrimSpace(text) == "" {
		return filter, nil
	}
	if strict && len(text) > MaxText {
		return nil, fmt.Errorf("the filter is %d bytes long: at most %d are allowed",
			len(text), MaxText)
	}

	env, err := environment()
	if err != nil {
		return nil, fmt.Errorf("create the filter environment: %w", err)
	}
	ast, err := parseBoolean(env, text)
	if err != nil {
		return nil, err
	}
	if strict {
		if err := checkNames(ast.NativeRep()); err != nil {
			return nil, err
		}
	}

	filter.noteFields(ast)
	filter.searches, err = searchesOf(ast.NativeRep())
	if err != nil {
		return nil, err
	}
	if err := filter.plan(env, ast); err != nil {
		return nil, err
	}
	return filter, nil
}

// shared holds the result of newEnvironment. With sync.OnceValues, a program that uses only
// fingerprints, such as the outbox's relay, would link the environment and its time zone data.
var shared struct {
	once sync.Once
	env  *cel.Env
	err  error
}

// environment returns the CEL environment that all expressions share. Creating it takes a few
// milliseconds.
func environment() (*cel.Env, error) {
	shared.once.Do(func() { shared.env, shared.err = newEnvironment() })
	return shared.env, shared.err
}

func newEnvironment() (*cel.Env, error) {
	options := []cel.EnvOption{
		cel.ParserRecursionLimit(maxDepth),
		cel.ParserExpressionSizeLimit(MaxText),
		cel.CrossTypeNumericComparisons(true),
	}
	for _, name := range Fields() {
		options = append(options, cel.Variable(name, fields[name].kind))
	}
	options = append(options, searchOptions()...)

	zones, err := zoneOptions()
	if err != nil {
		return nil, err
	}
	return cel.NewEnv(append(options, zones...)...)
}

// parseBoolean parses and type-checks an expression, whose result must be true or false.
func parseBoolean(env *cel.Env, text string) (*cel.Ast, error) {
	ast, issues := env.Parse(text)
	if issues.Err() == nil {
		// The types in an expression can grow very large, and CEL's type checker has no limit on its
		// work. Such an expression must be rejected before it reaches the checker.
		if err := checkTypeGrowth(ast.NativeRep().Expr()); err != nil {
			return nil, err
		}
		ast, issues = env.Check(ast)
	}

	// CEL rejects an expression that mixes integers and doubles, but a filter may do that.
	if issues.Err() != nil {
		ast = compileMixed(env, text, issues)
		if ast == nil {
			return nil, compileError(env, text, issues)
		}
	}

	if resultType := ast.OutputType(); !resultType.IsExactType(cel.BoolType) {
		return nil, fmt.Errorf(
			"the filter has type %s but must be true or false: use a comparison, such as priority > 5",
			resultType)
	}
	return ast, nil
}

// noteFields records which fields of a task a checked expression refers to.
func (f *Filter) noteFields(ast *cel.Ast) {
	for _, reference := range ast.NativeRep().ReferenceMap() {
		// A leading dot, as in .payload, selects a field that a loop variable shadows.
		name := strings.TrimPrefix(reference.Name, ".")
		f.neededPart = max(f.neededPart, fields[name].part)
		if name == errorField {
			f.readsError = true
		}
	}
}

// plan builds the conditions and the CEL programs for a checked expression.
func (f *Filter) plan(env *cel.Env, ast *cel.Ast) error {
	root := ast.NativeRep().Expr()
	long := len(f.text) > maxShortLength
	constants := patterns{} // the regular expressions, which the conditions and programs share
	f.conditions = conditionsOf(root, long, constants)

	// Planning fails if a function rejects a constant argument, such as an invalid regular
	// expression.
	stoppable := cel.CustomDecoratorV2(constants.stoppable)
	var err error
	f.program, err = newProgram(env, ast, stoppable)
	if err != nil {
		return fmt.Errorf("the filter cannot be evaluated: %w%s", err, hintFor(err.Error()))
	}

	if !f.conditions.complete && hasArithmetic(root) {
		mixing := cel.CustomDecoratorV2(mixedArithmetic)
		f.mixedProgram, err = newProgram(env, ast, stoppable, mixing)
		if err != nil {
			return fmt.Errorf("the filter cannot be evaluated: %w", err)
		}
	}
	return nil
}

// newProgram plans a checked expression with the given options and all cost limits.
func newProgram(env *cel.Env, ast *cel.Ast, options ...cel.ProgramOption) (cel.Program, error) {
	options = append(options,
		cel.CustomDecoratorV2(chargeResults),
		cel.EvalOptions(cel.OptOptimize),
		cel.CostTracking(operandCost{}),
		cel.CostLimit(costLimit),
	)
	return env.Program(ast, options...)
}
