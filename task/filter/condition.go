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
	// It is indexed by the part of the task that they need.
	quick [Payload + 1][]condition
	// slow holds the conditions without a time bound. If one is undecided, CEL evaluates the
	// expression.
	slow     []condition
	complete bool         // the conditions cover the whole expression
	label    task.Label   // a label that every matching task has; its key is empty if none is known
	search   string       // the text of the search among the quick conditions, or ""; it needs the whole task
	sieve    sieve        // the prefilter for that search
	inRecord [][]byte     // byte strings that the record of every matching finished task contains
	quoted   []quotedText // strings that the payload of every matching task contains
	bySort   condition    // the whole expression, for tasks of which only the task.Sort is known
}

// maxWork limits the total number of strings that the quick conditions scan. The longest, an error
// message, has 4 KiB.
const maxWork = 16

func conditionsOf(e ast.Expr, long bool, constant patterns) (c conditions) {
	full := compiler{long: long, patterns: constant}
	work := 0
	c.complete = true
	for _, term := range terms(e) {
		full.part = Outline
		full.work = 0
		one, ok := full.condition(term)
		if stored := storedForm(term); stored != nil {
			c.inRecord = append(c.inRecord, stored)
		}
		if text := quotedForm(term); text != nil {
			c.quoted = append(c.quoted, text)
			c.quick[Payload] = append(c.quick[Payload], text.condition)
		}
		if text, is := searchText(term); is && ok && c.search == "" { // it rejects most tasks before they are copied
			search, _ := parseSearch(text) // ok implies that it is valid
			c.quick[Payload] = append(c.quick[Payload], one)
			c.search = text
			c.sieve = newSieve(search)
			continue
		}
		if !ok {
			c.complete = false
			continue
		}
		c.label = cmp.Or(c.label, labelOf(term))
		if full.part == Payload || work+full.work > maxWork {
			c.slow = append(c.slow, one)
			continue
		}
		work += full.work
		c.quick[full.part] = append(c.quick[full.part], one)
	}
	sort := compiler{long: long, patterns: constant, sort: true}
	c.bySort, _ = sort.condition(e)
	return c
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
	patterns patterns

	long bool // the expression exceeds maxShortLength, so CEL must track the cost of its regular expressions
	sort bool // only a task.Sort is known; conditions on other fields are undecided
	part Part // the part of a task that the last compiled condition needs
	work int  // the number of strings that the last compiled condition scans

	unfailed bool // the last compiled condition is valid only for tasks that have not failed
}

func unknown(*subject) verdict { return undecided }

// condition compiles e. It returns false if only CEL can evaluate e.
func (p *compiler) condition(e ast.Expr) (condition, bool) {
	c := p.try(e)
	if p.unfailed {
		p.unfailed = false
		c = ifUnfailed(c)
	}
	if c == nil && p.sort {
		return unknown, true
	}
	return c, c != nil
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

func (p *compiler) try(e ast.Expr) condition {
	switch e.Kind() {
	case ast.LiteralKind:
		if b, ok := e.AsLiteral().Value().(bool); ok {
			return func(*subject) verdict { return verdictOf(b) }
		}
	case ast.SelectKind: // has(labels.key)
		s := e.AsSelect()
		if !s.IsTestOnly() {
			return nil
		}
		if isField(s.Operand(), labelsField) && p.useField(labelsField) {
			return hasKey(s.FieldName())
		}
		return p.payloadHas(s)
	case ast.CallKind:
		if text, ok := searchText(e); ok {
			search, err := parseSearch(text)
			if p.sort || err != nil {
				return nil
			}
			p.part = Payload
			return search.matches
		}
		return p.call(e.AsCall())
	}
	return nil
}

func (p *compiler) call(c ast.CallExpr) condition {
	args := c.Args()
	switch name := c.FunctionName(); name {
	case operators.LogicalAnd, operators.LogicalOr:
		all := make([]condition, len(args))
		for i, arg := range args {
			var ok bool
			if all[i], ok = p.condition(arg); !ok {
				return nil
			}
		}
		if name == operators.LogicalAnd {
			return decidedBy(no, all)
		}
		return decidedBy(yes, all)
	case operators.LogicalNot:
		if of, ok := p.condition(args[0]); ok {
			return not(of)
		}
	case operators.In:
		return p.in(args[0], args[1])
	case overloads.Contains, overloads.StartsWith, overloads.EndsWith, overloads.Matches:
		if c.IsMemberFunction() && len(args) == 1 {
			return p.search(name, c.Target(), args[0])
		}
	default:
		if compare := comparisons[name]; compare != nil && len(args) == 2 {
			return p.comparison(args[0], args[1], compare)
		}
	}
	return nil
}

// decidedBy combines conditions with && or ||. The first argument is the verdict that
// short-circuits the operator: no for &&, and yes for ||. If any operand has that verdict, it is
// the result, even if other operands are invalid or undecided. Otherwise the result is the least
// certain verdict among the operands.
func decidedBy(decides verdict, all []condition) condition {
	return func(s *subject) verdict {
		most := yes - decides
		for _, one := range all {
			v := one(s)
			if v == decides {
				return v
			}
			most = max(most, v)
		}
		return most
	}
}

func not(of condition) condition {
	return func(s *subject) verdict {
		v := of(s)
		if v <= yes {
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
	if constant(a) != nil {
		a, b = b, a
		turned := holds
		holds = func(o int) bool { return turned(-o) }
	}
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

func compare[T any](a, b value[T], order func(a, b T) int, holds func(order int) bool) condition {
	if a == nil || b == nil {
		return nil
	}
	return func(s *subject) verdict {
		x, there := a(s)
		y, too := b(s)
		if !there || !too {
			return invalid
		}
		return verdictOf(holds(order(x, y)))
	}
}

// fingerprint compiles a comparison of the fingerprint field with a constant. It compares numbers,
// because formatting each fingerprint as a string is slower.
func (p *compiler) fingerprint(a, b ast.Expr, holds func(order int) bool) condition {
	text, ok := constant(b).(types.String)
	print, err := ParsePrint(string(text))
	if !ok || err != nil || print.String() != string(text) || !isField(a, fingerprintField) || !p.useField(fingerprintField) {
		return nil
	}
	return func(s *subject) verdict { return verdictOf(holds(cmp.Compare(Fingerprint(s.task), print))) }
}

// literalConversions lists the conversion functions that are used to write constants, with their
// result types.
var literalConversions = map[string]*types.Type{overloads.TypeConvertDuration: types.DurationType, overloads.TypeConvertTimestamp: types.TimestampType}

// constant returns the value of a literal, or of duration() or timestamp() applied to a literal. It
// returns nil for other expressions.
func constant(e ast.Expr) ref.Val {
	switch e.Kind() {
	case ast.LiteralKind:
		return e.AsLiteral()
	case ast.CallKind:
		c := e.AsCall()
		to := literalConversions[c.FunctionName()]
		if to == nil || len(c.Args()) != 1 || c.Args()[0].Kind() != ast.LiteralKind {
			return nil
		}
		if v := c.Args()[0].AsLiteral().ConvertToType(to); !types.IsError(v) {
			return v
		}
	}
	return nil
}

// useField reports whether a condition may read the named field, and records the part of the task
// that the field needs.
func (p *compiler) useField(name string) bool {
	if p.sort {
		if name == errorField || name == retriesField || name == failingStepField {
			p.unfailed = true
			return true
		}
		return name == queueField || name == kindField || name == stateField || name == priorityField
	}
	if name == fingerprintField { // computing it normalizes the error message
		p.work += maxWork / 2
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
		if get := fields[e.AsIdent()].text; get != nil && p.useField(e.AsIdent()) {
			p.work++
			return func(s *subject) (string, bool) { return get(s), true }
		}
		return nil
	}
	if key, ok := labelKey(e); ok && p.useField(labelsField) {
		p.work++
		return func(s *subject) (string, bool) { return s.label(key) }
	}
	return nil
}

// in compiles the in operator for a list of string constants or for the keys of the labels.
func (p *compiler) in(e, list ast.Expr) condition {
	if isField(list, labelsField) {
		if key, ok := constant(e).(types.String); ok && p.useField(labelsField) {
			return hasKey(string(key))
		}
		return nil
	}
	if list.Kind() != ast.ListKind {
		return nil
	}
	var texts []string
	for _, element := range list.AsList().Elements() {
		text, ok := constant(element).(types.String)
		if !ok {
			return nil
		}
		texts = append(texts, string(text))
	}
	get := p.text(e)
	if get == nil {
		return p.payloadIn(e, texts)
	}
	return func(s *subject) verdict {
		text, there := get(s)
		if !there {
			return invalid
		}
		return verdictOf(slices.Contains(texts, text))
	}
}

// search compiles a call of contains, startsWith, endsWith or matches with a constant argument.
func (p *compiler) search(function string, in, what ast.Expr) condition {
	part, ok := constant(what).(types.String)
	get := p.text(in)
	if !ok {
		return nil
	}
	var found func(text, part string) bool
	switch function {
	case overloads.Contains:
		found = strings.Contains
	case overloads.StartsWith:
		found = strings.HasPrefix
	case overloads.EndsWith:
		found = strings.HasSuffix
	case overloads.Matches:
		if p.long || get == nil {
			return nil
		}
		pattern, err := p.patterns.get(string(part))
		if err != nil || (p.sort && pattern.steps > maxSortSteps) {
			return nil
		}
		p.work = 2 * maxWork
		return func(s *subject) verdict {
			text, there := get(s)
			if !there {
				return invalid
			}
			return verdictOf(pattern.in(text, s))
		}
	}
	if get == nil {
		return p.payloadSearch(in, func(text string) bool { return found(text, string(part)) })
	}
	return func(s *subject) verdict {
		text, there := get(s)
		if !there {
			return invalid
		}
		return verdictOf(found(text, string(part)))
	}
}

func hasKey(key string) condition {
	return func(s *subject) verdict {
		_, there := s.label(key)
		return verdictOf(there)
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

// labelKey returns the key in labels.key or labels["key"].
func labelKey(e ast.Expr) (key string, ok bool) {
	switch e.Kind() {
	case ast.SelectKind:
		if s := e.AsSelect(); !s.IsTestOnly() && isField(s.Operand(), labelsField) {
			return s.FieldName(), true
		}
	case ast.CallKind:
		if c := e.AsCall(); c.FunctionName() == operators.Index && len(c.Args()) == 2 && isField(c.Args()[0], labelsField) {
			text, ok := constant(c.Args()[1]).(types.String)
			return string(text), ok
		}
	}
	return "", false
}

func isField(e ast.Expr, name string) bool { return e.Kind() == ast.IdentKind && e.AsIdent() == name }
