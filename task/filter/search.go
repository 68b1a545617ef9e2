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

// This file implements search("..."), the full-text search in a filter. The text consists of terms,
// which must all match, regardless of case:
//
//	mailbox         a word, anywhere in the task
//	"mailbox full"  a phrase
//	4711            a number, but not as part of a longer one
//	user=42         a label, a member of the JSON payload, or that text as a whole word
//
// A term that is an ID also matches the task with that ID and its retries, or the tasks of the
// workflow or batch with that ID.
//
// There is no index. For each task, appendDocument joins the searchable fields into one text, the
// task's document, and the terms are looked up in it. sieve.go rejects most tasks before that.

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
	resultsType := cel.MapType(cel.StringType, cel.BoolType)
	macro := cel.GlobalMacro("search", 1 /* argCount */, expandSearch)
	return []cel.EnvOption{
		cel.Variable(searchResults, resultsType),
		cel.Macros(macro),
	}
}

// expandSearch rewrites search("x") into the lookup of "x" in searchResults.
func expandSearch(factory cel.MacroExprFactory, _ ast.Expr, args []ast.Expr) (ast.Expr, *cel.Error) {
	text := args[0]
	if _, ok := constant(text).(types.String); !ok {
		return nil, factory.NewError(text.ID(),
			`search requires a string literal, as in search("mailbox full")`)
	}
	results := factory.NewIdent(searchResults)
	return factory.NewCall(operators.Index, results, text), nil
}

// searchText returns the argument of an expanded search macro.
func searchText(e ast.Expr) (text string, ok bool) {
	if e.Kind() != ast.CallKind || e.AsCall().FunctionName() != operators.Index {
		return "", false
	}
	args := e.AsCall().Args()
	if !isField(args[0], searchResults) {
		return "", false
	}
	literal, ok := constant(args[1]).(types.String)
	return string(literal), ok
}

// searchesOf parses the searches in an expression, keyed by their text.
func searchesOf(expression *ast.AST) (map[string]textSearch, error) {
	root := ast.NavigateAST(expression)
	calls := ast.MatchDescendants(root, ast.KindMatcher(ast.CallKind))

	searches := map[string]textSearch{}
	for _, call := range calls {
		text, ok := searchText(call)
		if !ok {
			continue
		}
		search, err := parseSearch(text)
		if err != nil {
			return nil, err
		}
		searches[text] = search
	}

	if len(searches) > maxSearches {
		return nil, fmt.Errorf("the filter has %d searches: at most %d are allowed",
			len(searches), maxSearches)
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

	// These are set only for key=value.
	label []byte // the pair as a label appears in a document, between zero bytes
	key   []byte // the key in quotes, as in JSON
	value []byte // the value, without quotes
}

// parseSearch splits the text of a search into terms, at the white space outside double quotes.
func parseSearch(text string) (search textSearch, err error) {
	var word []byte // the current term
	equals := -1    // the position in word of its first = outside quotes, or -1
	inQuotes := false
	for _, r := range text + "\x00" { // the zero byte ends the last term
		endsTerm := r == 0 || (unicode.IsSpace(r) && !inQuotes)
		switch {
		case r == '"':
			inQuotes = !inQuotes
		case endsTerm:
			if len(bytes.TrimSpace(word)) > 0 {
				search = append(search, newTerm(word, equals))
			}
			word = nil
			equals = -1
		default:
			if r == '=' && !inQuotes && equals < 0 {
				equals = len(word)
			}
			word = utf8.AppendRune(word, unicode.ToLower(r))
		}
	}

	if len(search) == 0 {
		return nil, errNoTerms
	}
	if len(search) > maxTerms {
		return nil, fmt.Errorf(
			"the search text has %d words: at most %d are allowed; put a phrase in double quotes",
			len(search), maxTerms)
	}
	return search, nil
}

// newTerm classifies a term. equals is the position of the = that may separate a key from its
// value, or -1.
func newTerm(word []byte, equals int) searchTerm {
	notDigit := func(r rune) bool { return r < '0' || r > '9' }
	term := searchTerm{text: word, number: !bytes.ContainsFunc(word, notDigit)}

	upperCase := strings.ToUpper(string(word))
	if id, err := task.ParseID(upperCase); err == nil {
		term.id = id
	}

	hasKeyAndValue := equals > 0 && equals < len(word)-1
	if hasKeyAndValue {
		term.key = fmt.Appendf(nil, `"%s"`, word[:equals])
		term.value = word[equals+1:]
		term.label = fmt.Appendf(nil, "\x00%s\x00", word)
	}
	return term
}

// matches evaluates the search for a subject, the task under evaluation. That task must include its
// payload.
func (search textSearch) matches(s *subject) verdict {
	mayReadContents := s.readable == nil || s.readable(s.task.Queue)
	s.document = appendDocument(s.document[:0], s.task, mayReadContents)
	for i := range search {
		if !search[i].matches(s.task, s.document) {
			return no
		}
	}
	return yes
}

// matches reports whether the term matches a task with the given document.
func (t *searchTerm) matches(candidate *task.Task, document []byte) bool {
	switch {
	case t.id != 0 && refersTo(candidate, t.id):
		return true
	case t.key != nil:
		return bytes.Contains(document, t.label) ||
			containsMember(document, t.key, t.value) ||
			containsWhole(document, t.text, isWordByte)
	case t.number:
		return containsWhole(document, t.text, isDigit)
	}
	return bytes.Contains(document, t.text)
}

// refersTo reports whether id identifies a task, its workflow, its batch or the task it retries.
func refersTo(t *task.Task, id task.ID) bool {
	return id == t.ID || id == t.Workflow || id == t.Batch || id == t.RetryOf
}

// isWordByte reports whether a byte of a document, which is in lower case, can be part of a word.
func isWordByte(c byte) bool {
	return isDigit(c) || (c >= 'a' && c <= 'z') || c == '_' || c == '-' || c >= utf8.RuneSelf
}

// containsWhole reports whether part occurs in document with no byte of the given class next to it.
func containsWhole(document, part []byte, inClass func(byte) bool) bool {
	from := 0
	for {
		i := bytes.Index(document[from:], part)
		if i < 0 {
			return false
		}

		start := from + i
		end := start + len(part)
		startsWord := start == 0 || !inClass(document[start-1])
		if startsWord && (end == len(document) || !inClass(document[end])) {
			return true
		}

		// Skip the positions that follow a byte of the class, because no match can start there.
		from = start + 1
		for from < len(document) && inClass(document[from-1]) {
			from++
		}
	}
}

// containsMember reports whether document has a JSON member, at any depth, whose value is the given
// string, number or literal.
func containsMember(document, key, value []byte) bool {
	for {
		_, afterKey, found := bytes.Cut(document, key)
		if !found {
			return false
		}
		if continuesWithValue(afterKey, value) {
			return true
		}
		document = afterKey
	}
}

// continuesWithValue reports whether the text after a JSON key is a colon and then the whole value,
// with or without quotes.
func continuesWithValue(rest, value []byte) bool {
	const whiteSpace = " \t\r\n"
	rest = bytes.TrimLeft(rest, whiteSpace)
	rest, hasColon := bytes.CutPrefix(rest, []byte(":"))
	if !hasColon {
		return false
	}

	rest = bytes.TrimLeft(rest, whiteSpace)
	rest, isString := bytes.CutPrefix(rest, []byte(`"`))
	terminators := whiteSpace + ",}"
	if isString {
		terminators = `"`
	}

	rest, hasValue := bytes.CutPrefix(rest, value)
	return hasValue && len(rest) > 0 && strings.IndexByte(terminators, rest[0]) >= 0
}

// appendDocument appends the searchable fields of a task in lower case, separated by zero bytes. If
// contents is true, it includes the errors and the payload.
func appendDocument(b []byte, t *task.Task, contents bool) []byte {
	names := [...]string{
		t.Queue, t.Kind, t.UniqueKey, t.FairKey, t.SingletonKey, t.StickyKey, t.Schedule, t.Ref,
	}
	for _, name := range names {
		if name != "" {
			b = append(b, name...)
			b = append(b, 0)
		}
	}

	for _, label := range t.Labels {
		b = append(b, label.Key...)
		b = append(b, '=')
		b = append(b, label.Value...)
		b = append(b, 0)
	}

	if contents {
		b = appendContents(b, t)
	}
	return toLower(b)
}

// appendContents appends a task's error messages, and its payload unless that is encrypted.
func appendContents(b []byte, t *task.Task) []byte {
	for i := range t.Errors {
		message := t.Errors[i].Message
		repeated := i > 0 && message == t.Errors[i-1].Message
		if !repeated {
			b = append(b, message...)
			b = append(b, 0)
		}
	}

	if bytes.HasPrefix(t.Payload, []byte(encryptedPrefix)) {
		return b
	}
	return appendUnescaped(b, t.Payload)
}

// toLower converts b to lower case, in place if it is ASCII.
func toLower(b []byte) []byte {
	var allBits byte
	for i, c := range b {
		allBits |= c
		if c-'A' <= 'Z'-'A' { // one comparison is enough, because a byte below 'A' wraps around
			b[i] = c + 'a' - 'A'
		}
	}

	if allBits < utf8.RuneSelf {
		return b
	}
	return append(b[:0], bytes.ToLower(b)...)
}

// appendUnescaped appends a payload with its JSON escape sequences decoded: many encoders write
// "Müller" as "M\u00fcller".
func appendUnescaped(b, payload []byte) []byte {
	const (
		escapes = `"\/bfnrt`        // the characters that can follow a backslash, except u
		decoded = "\"\\/\b\f\n\r\t" // what each of them stands for
	)
	for {
		i := bytes.IndexByte(payload, '\\')
		if i < 0 || i == len(payload)-1 {
			return append(b, payload...)
		}
		b = append(b, payload[:i]...)
		payload = payload[i:]

		if k := strings.IndexByte(escapes, payload[1]); k >= 0 {
			b = append(b, decoded[k])
			payload = payload[len(`\n`):]
		} else if r, length := escapedRune(payload); length > 0 {
			b = utf8.AppendRune(b, r)
			payload = payload[length:]
		} else { // the backslash starts no escape sequence
			b = append(b, '\\')
			payload = payload[1:]
		}
	}
}

// unicodeEscapeLength is the length of an escape sequence for one UTF-16 code unit.
const unicodeEscapeLength = len(`\u0000`)

// escapedRune decodes the \u sequence at the start of b, or the two of a UTF-16 surrogate pair. It
// returns the number of bytes that it has read, which is 0 if there is no such sequence.
func escapedRune(b []byte) (r rune, length int) {
	first, ok := unicodeEscape(b)
	if !ok {
		return 0, 0
	}

	if second, ok := unicodeEscape(b[unicodeEscapeLength:]); ok {
		if pair := utf16.DecodeRune(first, second); pair != unicode.ReplacementChar {
			return pair, 2 * unicodeEscapeLength
		}
	}
	return first, unicodeEscapeLength
}

// unicodeEscape decodes the \u sequence at the start of b.
func unicodeEscape(b []byte) (rune, bool) {
	if len(b) < unicodeEscapeLength || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	digits := b[len(`\u`):unicodeEscapeLength]
	unit, err := strconv.ParseUint(string(digits), 16, 16)
	return rune(unit), err == nil
}

// searched returns the value of the searchResults variable. The first call for a task runs all the
// filter's searches, except the one that is already known to match.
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
