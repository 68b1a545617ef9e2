package schedule

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/internal/taskfile"
)

// yamlValues visits each document of a YAML file, or each element if the document is a list.
func yamlValues(text []byte, visit visitor) error {
	nodes, err := parseYAML(text)
	if err != nil {
		return err
	}
	var w jsonWriter
	for _, node := range nodes {
		if resolve(node).Kind != yaml.MappingNode {
			return errorAt(node, "want a schedule in the format of 'rowlock schedule export', as JSON or YAML")
		}
		start := w.Len()
		if err := w.value(node); err != nil {
			return err
		}
		if err := visit(node.Line, w.Bytes()[start:]); err != nil {
			return taskfile.InLine(node.Line, err)
		}
	}
	return nil
}

// parseYAML returns the values of a file. It skips empty documents, but refuses a file that has no others.
func parseYAML(text []byte) (nodes []*yaml.Node, err error) {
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
		switch root := document.Content[0]; {
		case root.Kind == yaml.ScalarNode && root.Value == "":
			continue
		case root.Kind == yaml.SequenceNode:
			nodes = append(nodes, root.Content...)
		default:
			nodes = append(nodes, root)
		}
		empty = false
		if err := checkDocument(&document); err != nil {
			return nil, err
		}
	}
	if empty {
		return nil, errors.New("the file is empty")
	}
	return nodes, nil
}

// checkDocument lets the library refuse duplicate keys, invalid merges, and aliases that expand excessively.
func checkDocument(document *yaml.Node) error {
	if err := checkNodes(document, nil); err != nil {
		return err
	}
	err := document.Decode(new(any))
	if list, ok := errors.AsType[*yaml.TypeError](err); ok {
		return errors.New(list.Errors[0])
	}
	return err
}

// checkNodes refuses the cycles, tags and keys that JSON cannot express.
func checkNodes(node *yaml.Node, ancestors []*yaml.Node) error {
	if node.Kind == yaml.AliasNode && slices.Contains(ancestors, node.Alias) {
		return errorAt(node, "the anchor %s contains itself", node.Value)
	}
	if node.Style&yaml.TaggedStyle != 0 && node.Tag != "!!str" && node.Tag != "!!merge" {
		return errorAt(node, "the tag %s is not supported", node.Tag)
	}
	ancestors = append(ancestors, node)
	for i, child := range node.Content {
		isKey := node.Kind == yaml.MappingNode && i%2 == 0
		if isKey && resolve(child).Kind != yaml.ScalarNode {
			return errorAt(child, `a key must be text: quote a placeholder, as in "{{nominal_date}}"`)
		}
		if err := checkNodes(child, ancestors); err != nil {
			return err
		}
	}
	return nil
}

// jsonWriter converts nodes that have passed checkDocument to JSON. Unlike decoding into Go values, it keeps the order of keys, the digits
// of numbers and the spelling of dates, so that a payload is the same as in a JSON file.
type jsonWriter struct{ bytes.Buffer }

func (w *jsonWriter) value(node *yaml.Node) error {
	if w.Len() > maxFile {
		return errorAt(node, "the file expands to more than %d bytes", maxFile)
	}
	node = resolve(node)
	switch node.Kind {
	case yaml.MappingNode:
		return w.object(node)
	case yaml.SequenceNode:
		return w.array(node)
	}
	return w.scalar(node)
}

func (w *jsonWriter) object(node *yaml.Node) error {
	w.WriteByte('{')
	for i, pair := range pairsOf(node) {
		if i > 0 {
			w.WriteByte(',')
		}
		w.text(pair.key)
		w.WriteByte(':')
		if err := w.value(pair.value); err != nil {
			return err
		}
	}
	w.WriteByte('}')
	return nil
}

func (w *jsonWriter) array(node *yaml.Node) error {
	w.WriteByte('[')
	for i, element := range node.Content {
		if i > 0 {
			w.WriteByte(',')
		}
		if err := w.value(element); err != nil {
			return err
		}
	}
	w.WriteByte(']')
	return nil
}

func (w *jsonWriter) scalar(node *yaml.Node) error {
	switch node.ShortTag() {
	case "!!null":
		w.WriteString("null")
	case "!!bool":
		w.WriteString(strings.ToLower(node.Value))
	case "!!int", "!!float":
		if !json.Valid([]byte(node.Value)) { // 0123 could be octal, decimal or a postal code
			return errorAt(node, "%.40s is ambiguous: quote it, or write the number as in JSON", node.Value)
		}
		w.WriteString(node.Value)
	default:
		w.text(node.Value)
	}
	return nil
}

func (w *jsonWriter) text(s string) {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s)   // any string can be encoded
	w.Truncate(w.Len() - 1) // the encoder's newline
}

type yamlPair struct {
	key   string
	value *yaml.Node
}

// pairsOf returns a mapping's own pairs, followed by those that it merges with "<<" and does not override.
func pairsOf(mapping *yaml.Node) (pairs []yamlPair) {
	var merged []*yaml.Node
	seen := map[string]bool{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := resolve(pair[0])
		value := pair[1]
		switch {
		case pair[0].Tag != "!!merge" || key.Value != "<<":
			seen[key.Value] = true
			pairs = append(pairs, yamlPair{key.Value, value})
		case value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		default:
			merged = append(merged, value)
		}
	}
	for _, source := range merged {
		for _, pair := range pairsOf(resolve(source)) {
			if !seen[pair.key] {
				seen[pair.key] = true
				pairs = append(pairs, pair)
			}
		}
	}
	return pairs
}

// resolve returns the node that an alias refers to, or else the node itself.
func resolve(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

func errorAt(node *yaml.Node, format string, args ...any) error {
	return taskfile.InLine(node.Line, fmt.Errorf(format, args...))
}
