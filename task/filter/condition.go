package filter

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/overloads"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/rowlock/rowlock/task"
)

// A filter selects tasks with an expression in CEL, the Common Expression Language. This file
// compiles the simple parts of a filter into conditions, which are Go functions that give the same
// result as CEL in a fraction of the time. judge.go runs them on a subject, the task under test.
//
// conditionsOf splits an expression into its terms, the operands of its top-level && operators, and
// compiles each on its own. The compiler knows boolean operators, comparisons, has(), in, search()
// and the string tests such as startsWith. Its methods return nil for anything else, and the term
// is then left to CEL. value.go compiles numbers and times, and payload_value.go the references to
// the payload.
//
// The whole expression is also compiled a second time, for a task.Sort: a group of tasks with the
// same queue, kind, state and priority. In that version, a test of any other field is undecided.

// verdict is the result of evaluating a condition for a task. The functions "decidedBy" and "not"
// depend on the order of the constants.
type verdict uint8

const (
	no verdict = iota
	yes
	invalid   // CEL would return an error, for example because the task lacks a field
	undecided // the available information is not enough to decide
)

// condition is a subexpression compiled to a Go function. It must give the same result as CEL,
// which is a few hundred times slower and would dominate a scan of millions of tasks.
type condition func(s *subject) verdict

func verdictOf(b bool) verdict {
	if b {
		return yes
	}
	return no
}

// conditions holds the terms of an expression that can be evaluated without CEL. A task matches
// only if all of them hold.
type conditions struct {
	// quick holds the conditions that take at most a few microseconds unless the payload is long.
	// It is indexed by the part of the task that they need: Outline (the queue, kind, state, times
	// and counts), Whole (everything except the payload) or Payload.
	quick [Payload + 1][]condition
	// slow holds the conditions without a time bound. If one is undecided, CEL evaluates the
	// expression.
	slow []condition
	// complete is set if the conditions cover the whole expression.
	complete bool

	// search is the text of the search among the quick conditions, or "". It needs the whole task.
	search string
	sieve  sieve // rejects tasks for that search without decoding them

	// These let a scan reject a task before it is decoded.
	label    task.Label   // a label that every matching task has; its key is empty if none is known
	batch    task.ID      // the batch of every matching task, or 0 if none is known
	inRecord [][]byte     // byte strings that the record of every matching finished task contains
	quoted   []quotedText // strings that the payload of every matching task contains

	oneCause bool // a term requires one fingerprint

	// bySort is the whole expression, for tasks of which only the task.Sort is known.
	bySort condition
}

// The work of a condition is the number of strings that it scans.
const (
	// maxWork limits the total work of the quick conditions. The longest string, an error message,
	// has 4 KiB.
	maxWork = 16
	// fingerprintWork is charged for a fingerprint, because computing it normalizes the message.
	fingerprintWork = maxWork / 2
	// patternWork exceeds maxWork, so that a regular expression is never a quick condition.
	patternWork = 2 * maxWork
)

// conditionsOf compiles the terms of an expression, and sorts them into quick and slow conditions.
// long means that the expression exceeds maxShortLength.
func conditionsOf(e ast.Expr, long bool, constants patterns) conditions {
	c := conditions{complete: true}
	quickWork := 0
	for _, term := range terms(e) {
		p := compiler{long: long, patterns: constants, part: Outline}
		compiled, ok := p.condition(term)
		c.addRequiredBytes(term)
		c.batch = cmp.Or(c.batch, batchOf(term))
		c.oneCause = c.oneCause || requiresFingerprint(term)
		if !ok {
			c.complete = false
			continue
		}

		if text, isSearch := searchText(term); isSearch && c.search == "" {
			c.addQuickSearch(text, compiled)
			continue
		}

		c.label = cmp.Or(c.label, labelOf(term))
		if p.part == Payload || quickWork+p.work > maxWork {
			c.slow = append(c.slow, compiled)
			continue
		}
		quickWork += p.work
		c.quick[p.part] = append(c.quick[p.part], compiled)
	}

	sortCompiler := compiler{long: long, patterns: constants, sort: true}
	c.bySort, _ = sortCompiler.condition(e) // it always succeeds for a task.Sort
	return c
}

// addRequiredBytes records the bytes that a task's record or payload must contain for a term to
// hold, if the term is an equality that determines them (equality.go).
func (c *conditions) addRequiredBytes(term ast.Expr) {
	if stored := storedForm(term); stored != nil {
		c.inRecord = append(c.inRecord, stored)
	}
	if text := quotedForm(term); text != nil {
		c.quoted = append(c.quoted, text)
		c.quick[Payload] = append(c.quick[Payload], text.condition)
	}
}

// addQuickSearch adds the first search among the terms. It is a quick condition although it reads
// the payload, because it rejects most tasks before they are copied.
func (c *conditions) addQuickSearch(text string, compiled condition) {
	search, _ := parseSearch(text) // it is valid, because it has been compiled
	c.quick[Payload] = append(c.quick[Payload], compiled)
	c.search = text
	c.sieve = newSieve(search)
}

// terms returns the operands of an expression's top-level && operators.
func terms(e ast.Expr) []ast.Expr {
	if e.Kind() != ast.CallKind || e.AsCall().FunctionName() != operators.LogicalAnd {
		return []ast.Expr{e}
	}
	var all []ast.Expr
	for _, arg := range e.AsCall().Args() {
		all = append(all, terms(arg)...)
	}
	return all
}

// compiler turns expressions into conditions.
type compiler struct {
	patterns patterns // the regular expressions that are constants

	// long is set if the expression exceeds maxShortLength, so that CEL must track the cost of its
	// regular expressions.
	long bool
	// sort is set if only a task.Sort is known. Conditions on other fields are then undecided.
	sort bool

	// Compiling an expression updates these fields.
	part     Part // the part of a task that the conditions so far need
	work     int  // the work of the conditions so far; see maxWork
	unfailed bool // the condition being compiled is valid only for tasks that have not failed
}

// unknown stands for a condition that a task.Sort cannot decide.
func unknown(*subject) verdict { return undecided }

// condition compiles e. It returns false if only CEL can evaluate e.
func (p *compiler) condition(e ast.Expr) (condition, bool) {
	compiled := p.try(e)
	if p.unfailed {
		p.unfailed = false
		compiled = ifUnfailed(compiled)
	}

	if compiled == nil && p.sort {
		return unknown, true
	}
	return compiled, compiled != nil
}

// ifUnfailed makes c undecided for tasks that have failed, because a task.Sort does not include
// their errors and retry counts.
func ifUnfailed(c condition) condition {
	if c == nil {
		return nil
	}
	return func(s *subject) verdict {
		if s.failed {
			return undecided
		}
		return c(s)
	}
}

// try compiles a boolean expression. It returns nil if the expression is not supported.
func (p *compiler) try(e ast.Expr) condition {
	switch e.Kind() {
	case ast.LiteralKind:
		if b, ok := e.AsLiteral().Value().(bool); ok {
			return func(*subject) verdict { return verdictOf(b) }
		}
	case ast.SelectKind:
		return p.has(e.AsSelect())
	case ast.CallKind:
		if text, ok := searchText(e); ok {
			return p.searchMacro(text)
		}
		return p.call(e.AsCall())
	}
	return nil
}

// has compiles has(labels.key) or has(payload.key), which CEL represents as a selection that only
// tests for the key.
func (p *compiler) has(selection ast.SelectExpr) condition {
	if !selection.IsTestOnly() {
		return nil
	}
	if isField(selection.Operand(), labelsField) && p.useField(labelsField) {
		return hasKey(selection.FieldName())
	}
	return p.payloadHas(selection)
}

// searchMacro compiles search(text); see search_view.go.
func (p *compiler) searchMacro(text string) condition {
	search, err := parseSearch(text)
	if p.sort || err != nil {
		return nil
	}
	p.part = Payload
	return search.matches
}

// call compiles a call of a function or operator whose result is a boolean.
func (p *compiler) call(call ast.CallExpr) condition {
	args := call.Args()
	switch name := call.FunctionName(); name {
	case operators.LogicalAnd:
		return p.logical(no, args)
	case operators.LogicalOr:
		return p.logical(yes, args)
	case operators.LogicalNot:
		if operand, ok := p.condition(args[0]); ok {
			return not(operand)
		}
	case operators.In:
		return p.in(args[0], args[1])
	case overloads.Contains, overloads.StartsWith, overloads.EndsWith, overloads.Matches:
		if call.IsMemberFunction() && len(args) == 1 {
			return p.stringTest(name, call.Target(), args[0])
		}
	default:
		if holds := comparisons[name]; holds != nil && len(args) == 2 {
			return p.comparison(args[0], args[1], holds)
		}
	}
	return nil
}

// logical compiles && if decides is no, and || if it is yes; see decidedBy.
func (p *compiler) logical(decides verdict, args []ast.Expr) condition {
	operands := make([]condition, len(args))
	for i, arg := range args {
		operand, ok := p.condition(arg)
		if !ok {
			return nil
		}
		operands[i] = operand
	}
	return decidedBy(decides, operands)
}

// decidedBy combines conditions with && or ||. The first argument is the verdict that
// short-circuits the operator: no for &&, and yes for ||. If any operand has that verdict, it is
// the result, even if other operands are invalid or undecided. Otherwise the result is the least
// certain verdict among the operands.
func decidedBy(decides verdict, operands []condition) condition {
	return func(s *subject) verdict {
		result := yes - decides // the opposite of decides
		for _, operand := range operands {
			v := operand(s)
			if v == decides {
				return v
			}
			result = max(result, v) // a higher verdict is less certain
		}
		return result
	}
}

// not exchanges yes and no. An invalid or undecided operand keeps its verdict.
func not(operand condition) condition {
	return func(s *subject) verdict {
		v := operand(s)
		if isYesOrNo := v <= yes; isYesOrNo {
			return yes - v
		}
		return v
	}
}

// comparisons maps each comparison operator to a test of a three-way comparison's result.
var comparisons = map[string]func(order int) bool{
	operators.Equals:        func(o int) bool { return o == 0 },
	operators.NotEquals:     func(o int) bool { return o != 0 },
	operators.Less:          func(o int) bool { return o < 0 },
	operators.LessEquals:    func(o int) bool { return o <= 0 },
	operators.Greater:       func(o int) bool { return o > 0 },
	operators.GreaterEquals: func(o int) bool { return o >= 0 },
}

// comparison compiles a comparison of two values of the same type. It returns nil if only CEL can
// evaluate it.
func (p *compiler) comparison(a, b ast.Expr, holds func(order int) bool) condition {
	// Move a constant to the right, where fingerprint and payloadComparison expect it.
	if constant(a) != nil {
		a, b = b, a
		original := holds
		holds = func(order int) bool { return original(-order) }
	}

	// Try each type in turn. An attempt returns nil unless both operands have its type.
	if c := p.fingerprint(a, b, holds); c != nil {
		return c
	}
	if c := p.payloadComparison(a, b, holds); c != nil {
		return c
	}
	if c := compare(p.text(a), p.text(b), strings.Compare, holds); c != nil {
		return c
	}
	if c := compare(p.number(a), p.number(b), cmp.Compare[int64], holds); c != nil {
		return c
	}
	if c := compare(p.duration(a), p.duration(b), cmp.Compare[time.Duration], holds); c != nil {
		return c
	}
	return compare(p.timestamp(a), p.timestamp(b), time.Time.Compare, holds)
}

// value is a compiled expression of type T. It returns false if the task lacks the field or the
// calculation fails, as in a division by zero.
type value[T any] func(s *subject) (T, bool)

// compare returns a condition that compares a and b with order, and tests the result with holds. It
// returns nil if a or b is nil.
func compare[T any](a, b value[T], order func(a, b T) int, holds func(order int) bool) condition {
	if a == nil || b == nil {
		return nil
	}
	return func(s *subject) verdict {
		left, hasLeft := a(s)
		right, hasRight := b(s)
		if !hasLeft || !hasRight {
			return invalid
		}
		return verdictOf(holds(order(left, right)))
	}
}

// fingerprint compiles a comparison of the fingerprint field with a constant. A fingerprint is a
// hash of a task's normalized error message, which groups similar failures. The condition compares
// numbers, because formatting each fingerprint as a string is slower.
func (p *compiler) fingerprint(a, b ast.Expr, holds func(order int) bool) condition {
	text, ok := constant(b).(types.String)
	if !ok || !isField(a, fingerprintField) {
		return nil
	}

	// The numbers compare like the strings only if the constant is written as Print.String does.
	wanted, err := ParsePrint(string(text))
	if err != nil || wanted.String() != string(text) {
		return nil
	}
	if !p.useField(fingerprintField) {
		return nil
	}
	return func(s *subject) verdict {
		order := cmp.Compare(Fingerprint(s.task), wanted)
		return verdictOf(holds(order))
	}
}

// literalConversions lists the conversion functions that are used to write constants, with their
// result types.
var literalConversions = map[string]*types.Type{
	overloads.TypeConvertDuration:  types.DurationType,
	overloads.TypeConvertTimestamp: types.TimestampType,
}

// constant returns the value of a literal, or of duration() or timestamp() applied to a literal. It
// returns nil for other expressions.
func constant(e ast.Expr) ref.Val {
	switch e.Kind() {
	case ast.LiteralKind:
		return e.AsLiteral()
	case ast.CallKind:
		resultType := literalConversions[e.AsCall().FunctionName()]
		args := e.AsCall().Args()
		if resultType == nil || len(args) != 1 || args[0].Kind() != ast.LiteralKind {
			return nil
		}
		converted := args[0].AsLiteral().ConvertToType(resultType)
		if !types.IsError(converted) {
			return converted
		}
	}
	return nil
}

// useField reports whether a condition may read the named field, and records the part of the task
// that the field needs.
func (p *compiler) useField(name string) bool {
	if p.sort {
		switch name {
		case queueField, kindField, stateField, priorityField:
			return true
		case errorField, retriesField, failingStepField: // empty for a task that has not failed
			p.unfailed = true
			return true
		}
		return false
	}

	if name == fingerprintField {
		p.work += fingerprintWork
	}
	p.part = max(p.part, fields[name].part)
	return true
}

// text compiles a string constant, a string field or a label. It returns nil for other expressions.
func (p *compiler) text(e ast.Expr) value[string] {
	if text, ok := constant(e).(types.String); ok {
		return func(*subject) (string, bool) { return string(text), true }
	}

	if e.Kind() == ast.IdentKind {
		get := fields[e.AsIdent()].text
		if get == nil || !p.useField(e.AsIdent()) {
			return nil
		}
		p.work++
		return func(s *subject) (string, bool) { return get(s), true }
	}

	key, isLabel := labelKey(e)
	if !isLabel || !p.useField(labelsField) {
		return nil
	}
	p.work++
	return func(s *subject) (string, bool) { return s.label(key) }
}

// in compiles the in operator for a list of string constants or for the keys of the labels.
func (p *compiler) in(e, list ast.Expr) condition {
	if isField(list, labelsField) {
		if key, ok := constant(e).(types.String); ok && p.useField(labelsField) {
			return hasKey(string(key))
		}
		return nil
	}

	texts, ok := constantStrings(list)
	if !ok {
		return nil
	}
	get := p.text(e)
	if get == nil {
		return p.payloadIn(e, texts)
	}
	return func(s *subject) verdict {
		text, present := get(s)
		if !present {
			return invalid
		}
		return verdictOf(slices.Contains(texts, text))
	}
}

// constantStrings returns the elements of a list of string constants. It returns false for other
// expressions.
func constantStrings(list ast.Expr) (texts []string, ok bool) {
	if list.Kind() != ast.ListKind {
		return nil, false
	}
	for _, element := range list.AsList().Elements() {
		text, ok := constant(element).(types.String)
		if !ok {
			return nil, false
		}
		texts = append(texts, string(text))
	}
	return texts, true
}

// stringTest compiles a call of contains, startsWith, endsWith or matches with a constant argument.
func (p *compiler) stringTest(function string, target, argument ast.Expr) condition {
	get := p.text(target)
	part, ok := constant(argument).(types.String)
	if !ok {
		return nil
	}

	var test func(text, part string) bool
	switch function {
	case overloads.Contains:
		test = strings.Contains
	case overloads.StartsWith:
		test = strings.HasPrefix
	case overloads.EndsWith:
		test = strings.HasSuffix
	case overloads.Matches:
		return p.patternTest(get, string(part))
	}

	if get == nil {
		return p.payloadSearch(target, func(text string) bool { return test(text, string(part)) })
	}
	return func(s *subject) verdict {
		text, present := get(s)
		if !present {
			return invalid
		}
		return verdictOf(test(text, string(part)))
	}
}

// patternTest compiles the match of a string against a regular expression. It returns nil if get
// is nil.
func (p *compiler) patternTest(get value[string], expression string) condition {
	if p.long || get == nil {
		return nil
	}
	pattern, err := p.patterns.get(expression)
	if err != nil {
		return nil
	}
	if p.sort && pattern.steps > maxSortSteps {
		return nil
	}

	p.work = patternWork
	return func(s *subject) verdict {
		text, present := get(s)
		if !present {
			return invalid
		}
		return verdictOf(pattern.in(text, s))
	}
}

// hasKey returns the condition that a task has a label with the given key.
func hasKey(key string) condition {
	return func(s *subject) verdict {
		_, present := s.label(key)
		return verdictOf(present)
	}
}

// labelOf returns the label that a term such as labels.customer == "7" requires, or the zero Label.
func labelOf(e ast.Expr) task.Label {
	operand, value, ok := equality(e)
	if !ok {
		return task.Label{}
	}
	key, ok := labelKey(operand)
	if !ok {
		return task.Label{}
	}
	return task.Label{Key: key, Value: value}
}

// batchOf returns the batch that a term such as batch_id == "000000000000A" requires, or 0.
func batchOf(e ast.Expr) task.ID {
	operand, text, ok := equality(e)
	if !ok || !isField(operand, "batch_id") {
		return 0
	}
	id, _ := task.ParseID(text) // 0 if it is not an ID
	return id
}

// requiresFingerprint reports whether e is a term such as fingerprint == "5c8e0b1f2a9d7e34".
func requiresFingerprint(e ast.Expr) bool {
	operand, _, ok := equality(e)
	return ok && isField(operand, fingerprintField)
}

// labelKey returns the key in labels.key or labels["key"].
func labelKey(e ast.Expr) (key string, ok bool) {
	switch e.Kind() {
	case ast.SelectKind:
		selection := e.AsSelect()
		if !selection.IsTestOnly() && isField(selection.Operand(), labelsField) {
			return selection.FieldName(), true
		}
	case ast.CallKind:
		args := e.AsCall().Args()
		isIndex := e.AsCall().FunctionName() == operators.Index && len(args) == 2
		if isIndex && isField(args[0], labelsField) {
			text, ok := constant(args[1]).(types.String)
			return string(text), ok
		}
	}
	return "", false
}

// isField reports whether e is the variable with the given name.
func isField(e ast.Expr, name string) bool {
	return e.Kind() == ast.IdentKind && e.AsIdent() == name
}
