package clusterfile

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/internal/yamlfile"
)

// yamlValues visits each document of a YAML file, or each element if the document is a list. It
// records in words each unquoted yes, no, on or off in a payload.
func yamlValues(text []byte, words *booleanWords, visit visitor) error {
	w := newJSONWriter(words)
	nodes, err := parseYAML(&w.expander, text)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if yamlfile.Resolve(node).Kind != yaml.MappingNode {
			return yamlfile.ErrorAt(node, "want a schedule in the format of 'rowlock schedule export', as JSON or YAML")
		}
		start := w.Len()
		if err := w.value(node, inFields); err != nil {
			return err
		}
		if err := visit(node.Line, w.Bytes()[start:]); err != nil {
			return taskfile.InLine(node.Line, err)
		}
	}
	return nil
}

// parseYAML returns the values of a file. It skips empty documents, but refuses a file that has no
// others.
func parseYAML(expander *yamlfile.Expander, text []byte) (nodes []*yaml.Node, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	empty := true
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%w (indent with spaces, and quote a value that starts with *, @ or {{)", err)
		}
		if err := expander.CheckAliases(&document); err != nil {
			return nil, err
		}
		switch root := document.Content[0]; {
		case root.Kind == yaml.ScalarNode && root.Value == "":
			continue
		case root.Kind == yaml.SequenceNode:
			nodes = append(nodes, root.Content...)
		default:
			nodes = append(nodes, root)
		}
		empty = false
		if err := checkNodes(&document); err != nil {
			return nil, err
		}
	}
	if empty {
		return nil, errEmpty
	}
	return nodes, nil
}

// checkNodes refuses the tags and keys that JSON cannot express.
func checkNodes(node *yaml.Node) error {
	if node.Style&yaml.TaggedStyle != 0 && node.Tag != "!!str" && node.Tag != "!!merge" {
		return yamlfile.ErrorAt(node, "the tag %s is not supported", node.Tag)
	}
	for i, child := range node.Content {
		isKey := node.Kind == yaml.MappingNode && i%2 == 0
		if isKey && yamlfile.Resolve(child).Kind != yaml.ScalarNode {
			return yamlfile.ErrorAt(child, `a key must be text: quote a placeholder, as in "{{nominal_date}}"`)
		}
		if err := checkNodes(child); err != nil {
			return err
		}
	}
	return nil
}

// jsonWriter converts the nodes of parseYAML to JSON. Unlike decoding into Go values, it keeps the
// order of keys, the digits of numbers and the spelling of dates, so that a payload is the same as
// in a JSON file.
type jsonWriter struct {
	bytes.Buffer
	expander yamlfile.Expander
	words    *booleanWords
	// anchors locates the JSON of each anchor that was written. An alias copies it, so a file that
	// expands too far is refused at once.
	anchors map[anchorUse]span
}

func newJSONWriter(words *booleanWords) *jsonWriter {
	return &jsonWriter{words: words, anchors: map[anchorUse]span{}}
}

// anchorUse includes the place, so that the words of an anchor are found when a payload uses it,
// wherever it was defined.
type anchorUse struct {
	node  *yaml.Node
	place place
}

// span is a part of a jsonWriter's buffer.
type span struct{ start, end int }

func (w *jsonWriter) value(node *yaml.Node, at place) (err error) {
	start := w.Len()
	target := yamlfile.Resolve(node)
	use := anchorUse{target, at}
	earlier, written := w.anchors[use]
	if start+earlier.end-earlier.start > yamlfile.MaxBytes {
		return yamlfile.ExpansionError(node)
	}
	switch {
	case written:
		w.Write(w.Bytes()[earlier.start:earlier.end])
	case target.Kind == yaml.MappingNode:
		err = w.object(target, at)
	case target.Kind == yaml.SequenceNode:
		err = w.array(target, at)
	default:
		err = w.scalar(target, at)
	}
	if target.Anchor != "" {
		w.anchors[use] = span{start, w.Len()}
	}
	return err
}

func (w *jsonWriter) object(node *yaml.Node, at place) error {
	entries, err := w.expander.Entries(node)
	if err != nil {
		return err
	}
	w.WriteByte('{')
	for i, entry := range entries {
		if i > 0 {
			w.WriteByte(',')
		}
		w.text(entry.Key)
		w.WriteByte(':')
		if err := w.value(entry.Value, at.below(entry.Key)); err != nil {
			return err
		}
	}
	w.WriteByte('}')
	return nil
}

func (w *jsonWriter) array(node *yaml.Node, at place) error {
	w.WriteByte('[')
	for i, element := range node.Content {
		if i > 0 {
			w.WriteByte(',')
		}
		if err := w.value(element, at); err != nil {
			return err
		}
	}
	w.WriteByte(']')
	return nil
}

func (w *jsonWriter) scalar(node *yaml.Node, at place) error {
	switch node.ShortTag() {
	case "!!null":
		w.WriteString("null")
	case "!!bool":
		w.WriteString(strings.ToLower(node.Value))
	case "!!int", "!!float":
		if !json.Valid([]byte(node.Value)) { // 0123 could be octal, decimal or a postal code
			return yamlfile.ErrorAt(node, "%.40s is ambiguous: quote it, or write the number as in JSON", node.Value)
		}
		w.WriteString(node.Value)
	default:
		if at == inPayload {
			w.words.add(node)
		}
		w.text(node.Value)
	}
	return nil
}

func (w *jsonWriter) text(s string) {
	quoted, _ := jsontext.AppendQuote(w.AvailableBuffer(), s) // the parser has checked that it is UTF-8
	w.Write(quoted)
}
