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

// verdict is what a condition says of a task. Their order is what and and or rely on.
type verdict uint8

const (
	no    verdict = iota
	yes           // it holds
	wrong         // the task lacks what it is about, which is an error in CEL
	open          // not enough is known of the task
)

// condition is a part of an expression as a function: CEL takes some hundred times as long, which counts on a search through millions. It says
// the same as CEL does.
type condition func(s *subject) verdict

func verdictOf(b bool) verdict {
	if b {
		return yes
	}
	return no
}

// conditions are what an expression says, as far as it can be said without CEL: all must hold.
type conditions struct {
	quick  [Payload + 1][]condition // by the part of a task that they need: they take some microseconds at most, but for a long payload
	slow   []condition              // they take as long as they like, and leave to CEL what they say is open
	whole  bool                     // there is nothing else
	label  task.Label               // a label that a condition requires; it has no key if there is none
	search string                   // the text of the quick condition that is a search, which needs the whole task; "": none
	sieve  sieve                    // for that search
	sort   condition                // the expression for a task of which only its sort is known
}

// maxWork is how many texts the quick conditions look through together. Those of errors have 4 KiB.
const maxWork = 16

func conditionsOf(e ast.Expr, long bool, constant patterns) (c conditions) {
	full, work := compiler{long: long, patterns: constant}, 0
	c.whole = true
	for _, term := range terms(e) {
		full.part, full.work = Outline, 0
		one, ok := full.condition(term)
		if hint := payloadHint(term); hint != nil {
			c.quick[Payload] = append(c.quick[Payload], hint)
		}
		if text, is := searchText(term); is && ok && c.search == "" { // it rejects most tasks before they are copied
			search, _ := parseSearch(text) // ok implies that it is valid
			c.quick[Payload], c.search, c.sieve = append(c.quick[Payload], one), text, newSieve(search)
			continue
		}
		if !ok {
			c.whole = false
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
	c.sort, _ = sort.condition(e)
	return c
}

// terms are the conditions that all must hold: those between the &&.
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

	long bool // the text is too long for its regular expressions to be surely within the limit of costs
	sort bool // only a task.Sort is known; all else leaves it open
	part Part // that the last one needs
	work int  // how many texts it looks through

	unfailed bool // the last one holds for tasks that haven't failed
}

func unknown(*subject) verdict { return open }

// condition returns an expression as a condition; false: it takes CEL.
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

// ifUnfailed is a condition on what isn't known of a task that has failed.
func ifUnfailed(c condition) condition {
	if c == nil {
		return nil
	}
	return func(s *subject) verdict {
		if s.failed {
			return open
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
		if isField(s.Operand(), labelsField) && p.knows(labelsField) {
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

// decidedBy is the first verdict that decides, whatever the others are; else the least certain one.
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

// comparisons say what the order of two values must be.
var comparisons = map[string]func(order int) bool{
	operators.Equals:        func(o int) bool { return o == 0 },
	operators.NotEquals:     func(o int) bool { return o != 0 },
	operators.Less:          func(o int) bool { return o < 0 },
	operators.LessEquals:    func(o int) bool { return o <= 0 },
	operators.Greater:       func(o int) bool { return o > 0 },
	operators.GreaterEquals: func(o int) bool { return o >= 0 },
}

// comparison compares two values of one type.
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
	if c := compare(p.span(a), p.span(b), cmp.Compare[time.Duration], holds); c != nil {
		return c
	}
	return compare(p.moment(a), p.moment(b), time.Time.Compare, holds)
}

// value is an expression that yields a value; false: the task lacks it, or it is none, as when something is divided by 0.
type value[T any] func(s *subject) (T, bool)

func compare[T any](a, b value[T], order func(a, b T) int, holds func(order int) bool) condition {
	if a == nil || b == nil {
		return nil
	}
	return func(s *subject) verdict {
		x, there := a(s)
		y, too := b(s)
		if !there || !too {
			return wrong
		}
		return verdictOf(holds(order(x, y)))
	}
}

// fingerprint compares fingerprints as numbers: their texts take longer to make.
func (p *compiler) fingerprint(a, b ast.Expr, holds func(order int) bool) condition {
	text, ok := constant(b).(types.String)
	print, err := ParsePrint(string(text))
	if !ok || err != nil || print.String() != string(text) || !isField(a, fingerprintField) || !p.knows(fingerprintField) {
		return nil
	}
	return func(s *subject) verdict { return verdictOf(holds(cmp.Compare(Fingerprint(s.task), print))) }
}

// made are the types of constants that are written as calls.
var made = map[string]*types.Type{overloads.TypeConvertDuration: types.DurationType, overloads.TypeConvertTimestamp: types.TimestampType}

// constant is the value of a literal, or of a duration or time that is made of one; nil: it is none.
func constant(e ast.Expr) ref.Val {
	switch e.Kind() {
	case ast.LiteralKind:
		return e.AsLiteral()
	case ast.CallKind:
		c := e.AsCall()
		to := made[c.FunctionName()]
		if to == nil || len(c.Args()) != 1 || c.Args()[0].Kind() != ast.LiteralKind {
			return nil
		}
		if v := c.Args()[0].AsLiteral().ConvertToType(to); !types.IsError(v) {
			return v
		}
	}
	return nil
}

// knows reports whether a field may be asked for, and notes the part that it is in.
func (p *compiler) knows(name string) bool {
	if p.sort {
		if name == errorField || name == retriesField {
			p.unfailed = true
			return true
		}
		return name == queueField || name == kindField || name == stateField || name == priorityField
	}
	if name == fingerprintField { // a text is rewritten for it
		p.work += maxWork / 2
	}
	p.part = max(p.part, fields[name].part)
	return true
}

// text is an expression that yields a text: a constant, a field, a label. Nil: it is another one.
func (p *compiler) text(e ast.Expr) value[string] {
	if text, ok := constant(e).(types.String); ok {
		return func(*subject) (string, bool) { return string(text), true }
	}
	if e.Kind() == ast.IdentKind {
		if get := fields[e.AsIdent()].text; get != nil && p.knows(e.AsIdent()) {
			p.work++
			return func(s *subject) (string, bool) { return get(s), true }
		}
		return nil
	}
	if key, ok := labelKey(e); ok && p.knows(labelsField) {
		p.work++
		return func(s *subject) (string, bool) { return s.label(key) }
	}
	return nil
}

// in is about a text in a list of constants, or a key of the labels.
func (p *compiler) in(e, list ast.Expr) condition {
	if isField(list, labelsField) {
		if key, ok := constant(e).(types.String); ok && p.knows(labelsField) {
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
			return wrong
		}
		return verdictOf(slices.Contains(texts, text))
	}
}

// search is about a text that contains another.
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
		if err != nil || p.sort && pattern.steps > maxSortSteps {
			return nil
		}
		p.work = 2 * maxWork
		return func(s *subject) verdict {
			text, there := get(s)
			if !there {
				return wrong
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
			return wrong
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

// labelOf is the label that a condition asks for: labels.customer == "7".
func labelOf(e ast.Expr) (l task.Label) {
	if e.Kind() != ast.CallKind || e.AsCall().FunctionName() != operators.Equals {
		return l
	}
	args := e.AsCall().Args()
	for i, arg := range args {
		key, ok := labelKey(arg)
		value, constantly := constant(args[len(args)-1-i]).(types.String)
		if ok && constantly {
			return task.Label{Key: key, Value: string(value)}
		}
	}
	return l
}

// labelKey is the key of labels.key or labels["key"].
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
