package input

import (
	"encoding/json"
	"strings"
)

// Identifier parses a name that a program has chosen, such as a key, a kind or the name of a signal.
// The space around it is ignored, unless double quotes enclose it, as in the JSON string "acme ".
// Quotes that protect nothing belong to the name. The dashboard has the same rule.
func Identifier(text string) string {
	text = Trim(text)
	var quoted string
	if strings.HasPrefix(text, `"`) && json.Unmarshal([]byte(text), &quoted) == nil && Identifier(quoted) != quoted {
		return quoted
	}
	return text
}

// FormatIdentifier returns the text from which Identifier reads name, which must be valid UTF-8.
func FormatIdentifier(name string) string {
	if Identifier(name) == name {
		return name
	}
	quoted, _ := json.Marshal(name) // never fails for a string
	return string(quoted)
}
