package filter

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"

	"github.com/rowlock/rowlock/task"
)

const (
	// maxSearches and maxTerms bound the work per task: searches per filter, and terms per search.
	maxSearches = 4
	maxTerms    = 32
	// searchResults is a hidden variable that maps the text of each search to its result.
	// search("x") expands to a lookup in it, so a search runs once per task even inside a list
	// macro.
	searchResults = "@search"
	// encryptedPrefix starts every payload that a client has encrypted; see client/keyring.
	encryptedPrefix = "\xf5rowlock"
)

var errNoTerms = errors.New("the search text is empty")

// searchOptions declare the search macro.
func searchOptions() []cel.EnvOption {
	expand := func(f cel.MacroExprFactory, _ ast.Expr, args []ast.Expr) (ast.Expr, *cel.Error) {
		if _, ok := constant(args[0]).(types.String); !ok {
			return nil, f.NewError(args[0].ID(), `search requires a string literal, as in search("mailbox full")`)
		}
		return f.NewCall(operators.Index, f.NewIdent(searchResults), args[0]), nil
	}
	return []cel.EnvOption{
		cel.Variable(searchResults, cel.MapType(cel.StringType, cel.BoolType)), cel.Macros(cel.GlobalMacro("search", 1, expand)),
	}
}

// searchText returns the argument of an expanded search macro.
func searchText(e ast.Expr) (text string, ok bool) {
	if e.Kind() != ast.CallKind || e.AsCall().FunctionName() != operators.Index || !isField(e.AsCall().Args()[0], searchResults) {
		return "", false
	}
	literal, ok := constant(e.AsCall().Args()[1]).(types.String)
	return string(literal), ok
}

// searchesOf parses the searches in an expression, keyed by their text.
func searchesOf(expression *ast.AST) (map[string]textSearch, error) {
	searches := map[string]textSearch{}
	for _, call := range ast.MatchDescendants(ast.NavigateAST(expression), ast.KindMatcher(ast.CallKind)) {
		text, ok := searchText(call)
		if !ok {
			continue
		}
		var err error
		if searches[text], err = parseSearch(text); err != nil {
			return nil, err
		}
	}
	if len(searches) > maxSearches {
		return nil, fmt.Errorf("the filter has %d searches: at most %d are allowed", len(searches), maxSearches)
	}
	return searches, nil
}

// textSearch is a list of terms that must all match.
type textSearch []searchTerm

// searchTerm is a word, a quoted phrase or a key=value pair, in lower case.
type searchTerm struct {
	text []byte
	// number is set if text consists of digits. It then does not match inside a longer number.
	number bool
	// id is the task ID that text spells, or 0.
	id task.ID
	// For key=value: label is its form in a document, key is the quoted JSON key, and value is the
	// unquoted value.
	label, key, value []byte
}

func parseSearch(text string) (search textSearch, err error) {
	var word []byte
	quoted := false
	equals := -1
	for _, r := range text + "\x00" {
		switch {
		case r == '"':
			quoted = !quoted
		case r == 0 || (unicode.IsSpace(r) && !quoted):
			if len(bytes.TrimSpace(word)) > 0 {
				search = append(search, newTerm(word, equals))
			}
			word = nil
			equals = -1
		default:
			if r == '=' && !quoted && equals < 0 {
				equals = len(word)
			}
			word = utf8.AppendRune(word, unicode.ToLower(r))
		}
	}
	if len(search) == 0 {
		return nil, errNoTerms
	}
	if len(search) > maxTerms {
		return nil, fmt.Errorf("the search text has %d words: at most %d are allowed; put a phrase in double quotes", len(search), maxTerms)
	}
	return search, nil
}

func newTerm(word []byte, equals int) searchTerm {
	t := searchTerm{text: word, number: !bytes.ContainsFunc(word, func(r rune) bool { return r < '0' || r > '9' })}
	if id, err := task.ParseID(strings.ToUpper(string(word))); err == nil {
		t.id = id
	}
	if equals > 0 && equals < len(word)-1 {
		t.key = fmt.Appendf(nil, `"%s"`, word[:equals])
		t.value = word[equals+1:]
		t.label = fmt.Appendf(nil, "\x00%s\x00", word)
	}
	return t
}

// matches evaluates the search as a condition. The subject's task must include its payload.
func (search textSearch) matches(s *subject) verdict {
	s.document = appendDocument(s.document[:0], s.task, s.readable == nil || s.readable(s.task.Queue))
	for i := range search {
		if !search[i].matches(s.task, s.document) {
			return no
		}
	}
	return yes
}

func (t *searchTerm) matches(in *task.Task, document []byte) bool {
	switch {
	case t.id != 0 && (t.id == in.ID || t.id == in.Workflow || t.id == in.Batch || t.id == in.RetryOf):
		return true
	case t.key != nil:
		return bytes.Contains(document, t.label) || containsMember(document, t.key, t.value) || containsWhole(document, t.text, isWordByte)
	case t.number:
		return containsWhole(document, t.text, isDigit)
	}
	return bytes.Contains(document, t.text)
}

func isWordByte(c byte) bool {
	return isDigit(c) || (c >= 'a' && c <= 'z') || c == '_' || c == '-' || c >= utf8.RuneSelf
}

// containsWhole reports whether part occurs in document with no byte of the given class next to it.
func containsWhole(document, part []byte, class func(byte) bool) bool {
	for from := 0; ; {
		i := bytes.Index(document[from:], part)
		if i < 0 {
			return false
		}
		start := from + i
		end := from + i + len(part)
		if (start == 0 || !class(document[start-1])) && (end == len(document) || !class(document[end])) {
			return true
		}
		// Skip the positions that follow a byte of the class, because no match can start there.
		for from = start + 1; from < len(document) && class(document[from-1]); {
			from++
		}
	}
}

// containsMember reports whether document has a JSON member, at any depth, whose value is the given
// string, number or literal.
func containsMember(document, key, value []byte) bool {
	const space = " \t\r\n"
	for {
		var found bool
		_, document, found = bytes.Cut(document, key)
		if !found {
			return false
		}
		rest, found := bytes.CutPrefix(bytes.TrimLeft(document, space), []byte(":"))
		if !found {
			continue
		}
		ends := space + ",}"
		rest, quoted := bytes.CutPrefix(bytes.TrimLeft(rest, space), []byte(`"`))
		if quoted {
			ends = `"`
		}
		rest, found = bytes.CutPrefix(rest, value)
		if found && len(rest) > 0 && strings.IndexByte(ends, rest[0]) >= 0 {
			return true
		}
	}
}

// appendDocument appends the searchable fields of a task in lower case, separated by zero bytes. If
// contents is true, it includes the errors and the payload.
func appendDocument(b []byte, t *task.Task, contents bool) []byte {
	for _, text := range [...]string{t.Queue, t.Kind, t.UniqueKey, t.FairKey, t.SingletonKey, t.StickyKey, t.Schedule, t.Ref} {
		if text != "" {
			b = append(append(b, text...), 0)
		}
	}
	for _, l := range t.Labels {
		b = append(append(append(append(b, l.Key...), '='), l.Value...), 0)
	}
	if contents {
		for i := range t.Errors {
			if i == 0 || t.Errors[i].Message != t.Errors[i-1].Message {
				b = append(append(b, t.Errors[i].Message...), 0)
			}
		}
		if !bytes.HasPrefix(t.Payload, []byte(encryptedPrefix)) {
			b = appendUnescaped(b, t.Payload)
		}
	}
	return toLower(b)
}

// toLower converts b to lower case, in place if it is ASCII.
func toLower(b []byte) []byte {
	var all byte
	for i, c := range b {
		all |= c
		if c-'A' <= 'Z'-'A' {
			b[i] = c + 'a' - 'A'
		}
	}
	if all < utf8.RuneSelf {
		return b
	}
	return append(b[:0], bytes.ToLower(b)...)
}

// appendUnescaped appends a payload with its JSON escape sequences decoded: many encoders write
// "Müller" as "M\u00fcller".
func appendUnescaped(b, payload []byte) []byte {
	const escapes, decoded = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	for {
		i := bytes.IndexByte(payload, '\\')
		if i < 0 || i == len(payload)-1 {
			return append(b, payload...)
		}
		b = append(b, payload[:i]...)
		payload = payload[i:]
		if k := strings.IndexByte(escapes, payload[1]); k >= 0 {
			b = append(b, decoded[k])
			payload = payload[2:]
		} else if r, ok := unicodeEscape(payload); ok {
			payload = payload[len(`\u0000`):]
			if low, ok := unicodeEscape(payload); ok && utf16.DecodeRune(r, low) != unicode.ReplacementChar {
				r = utf16.DecodeRune(r, low)
				payload = payload[len(`\u0000`):]
			}
			b = utf8.AppendRune(b, r)
		} else {
			b = append(b, '\\')
			payload = payload[1:]
		}
	}
}

func unicodeEscape(b []byte) (rune, bool) {
	if len(b) < len(`\u0000`) || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b[2:6]), 16, 16)
	return rune(n), err == nil
}

// searched returns the value of the searchResults variable.
func (s *subject) searched() map[string]bool {
	if s.results == nil {
		s.results = make(map[string]bool, len(s.searches))
		for text, search := range s.searches {
			s.results[text] = text == s.found || search.matches(s) == yes
		}
	}
	return s.results
}

// RestrictSearch limits search() to metadata in the queues for which readable returns false. Call
// it before the filter is used.
func (f *Filter) RestrictSearch(readable func(queue string) bool) {
	if f != nil {
		f.isReadable = readable
	}
}
