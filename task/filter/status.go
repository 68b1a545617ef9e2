package filter

import "strings"

// Normalization masks every number, but an HTTP status is a cause of its own: a retry of the tasks
// that got a 503 must not run those that got a 402. A fingerprint therefore keeps a registered error
// status that follows one of these words, in any case:
//
//	HTTP, HTTP/1.1, error, HTTPError
//	a word that ends in status, code or ResponseError
//
// Both conditions are needed. Without the word, "row 404" would be a cause, and with any number,
// "Error: 417 rows" would have one for each count.

const (
	statusDigits = 3
	// statusSeparators may stand between the word and the status, as in `"status": "503"`.
	statusSeparators    = ` :='"(`
	maxStatusSeparators = 4
)

// appendStatuses appends the HTTP error statuses in an error message to b. It reads the original
// text, because normalization masks a quoted status together with the rest of the quotation.
func appendStatuses(b []byte, text string) []byte {
	for i := 1; i+statusDigits <= len(text); i++ {
		if text[i] != '4' && text[i] != '5' {
			continue
		}
		status, rest := text[i:i+statusDigits], text[i+statusDigits:]
		if isErrorStatus(status) && endsNumber(rest) && introducesStatus(text[:i]) {
			b = append(b, 0) // normalized text could otherwise end with the same digits
			b = append(b, status...)
		}
	}
	return b
}

// isErrorStatus reports whether three characters are a 4xx or 5xx status in the IANA registry.
func isErrorStatus(s string) bool {
	if !isDigit(s[1]) || !isDigit(s[2]) {
		return false
	}
	switch s {
	case "428", "429", "431", "451", "510", "511":
		return true
	}
	return (s >= "400" && s <= "418") || (s >= "421" && s <= "426") || (s >= "500" && s <= "508")
}

// endsNumber reports whether a number ends before rest. It does not in "500ms" or "500,000".
func endsNumber(rest string) bool {
	hasMoreDigits := len(rest) >= 2 && isDigit(rest[1]) && continuesNumber(rest[0], rest[1])
	return !isWordAt(rest, 0) && !hasMoreDigits
}

// introducesStatus reports whether text ends with one of the words and its separators.
func introducesStatus(text string) bool {
	trimmed := strings.TrimRight(text, statusSeparators)
	if separators := len(text) - len(trimmed); separators == 0 || separators > maxStatusSeparators {
		return false
	}
	if protocol, ok := strings.CutSuffix(strings.TrimRight(trimmed, "0123456789."), "/"); ok {
		return strings.EqualFold(lastWord(protocol), "http")
	}

	word := strings.ToLower(lastWord(trimmed))
	switch word {
	case "http", "error", "httperror":
		return true
	}
	return strings.HasSuffix(word, "status") || strings.HasSuffix(word, "code") || strings.HasSuffix(word, "responseerror")
}

// lastWord returns the word at the end of text, which may be empty.
func lastWord(text string) string { return text[wordStart(text, 0, len(text)):] }
