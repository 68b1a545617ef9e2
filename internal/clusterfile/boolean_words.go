package clusterfile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// place is the part of a file in which a value is.
type place int

const (
	inFields  place = iota // the keys are the names of fields
	inLabels               // the keys are the user's, so "payload" is not a field
	inPayload              // at any depth
)

// below returns the place of a key's value.
func (p place) below(key string) place {
	if p != inFields {
		return p
	}
	switch key {
	case "payload", "payload_json", "payloadJson":
		return inPayload
	case "labels", "require":
		return inLabels
	}
	return inFields
}

// booleanWords collects the unquoted values yes, no, on and off. They are booleans in YAML 1.1,
// which Kubernetes and Ansible read, but strings here, and a handler is likely to treat the string
// "no" as true.
type booleanWords struct {
	seen  map[*yaml.Node]bool // A merge can repeat a node.
	first []string            // the words that the warning names, with their lines
}

const maxNamedWords = 3

// add records a scalar if it is such a word.
func (b *booleanWords) add(node *yaml.Node) {
	matches := func(word string) bool { return strings.EqualFold(word, node.Value) }
	if node.Style != 0 || b.seen[node] || !slices.ContainsFunc([]string{"yes", "no", "on", "off"}, matches) {
		return
	}
	if b.seen == nil {
		b.seen = map[*yaml.Node]bool{}
	}
	b.seen[node] = true
	if len(b.first) < maxNamedWords {
		b.first = append(b.first, fmt.Sprintf("%s (line %d)", node.Value, node.Line))
	}
}

// warning returns the warning about the words, or "" if there are none.
func (b *booleanWords) warning() string {
	if len(b.seen) == 0 {
		return ""
	}
	list := strings.Join(b.first, ", ")
	if more := len(b.seen) - len(b.first); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return "these values in payloads are strings, not booleans: " + list + ". Write true or false, or add quotes"
}
