package clusterfile

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/internal/yamlfile"
)

// A node is a value in a YAML or JSON file. It knows its line, so that an error can name it.
type node interface {
	line() int
	isNull() bool
	// members returns the members of a mapping. Their names are distinct.
	members() ([]member, error)
	// elements returns the elements of a list.
	elements() ([]node, error)
	// json returns the value as compact JSON.
	json() ([]byte, error)
}

// member is a key of a mapping, and its value.
type member struct {
	name  string
	line  int // of the key
	value node
}

var (
	errNoMapping = errors.New("want a mapping of fields, such as {name: mail}")
	errNoList    = errors.New(`want a list, whose entries start with "- " in YAML`)
)

// atLine adds a line to an error, unless the error is nil or has one.
func atLine(line int, err error) error {
	if _, hasLine := errors.AsType[*input.LineError](err); err == nil || hasLine {
		return err
	}
	return &input.LineError{Line: line, Err: err}
}

// documents returns the top-level values of a file. It records in words each unquoted yes, no, on or
// off in a payload, once its JSON has been requested.
func documents(text []byte, words *booleanWords) (nodes []node, err error) {
	if jsonStart.Match(text) {
		err := jsonValues(text, func(line int, value []byte) error {
			nodes = append(nodes, jsonNode{text: bytes.Clone(value), start: line})
			return input.CheckJSON(value)
		})
		return nodes, explainSyntax(text, err)
	}

	writer := newJSONWriter(words)
	roots, err := parseYAML(&writer.expander, text)
	for _, root := range roots {
		nodes = append(nodes, yamlNode{root, writer})
	}
	return nodes, err
}

// yamlNode implements node.
type yamlNode struct {
	node   *yaml.Node // may be an alias
	writer *jsonWriter
}

func (n yamlNode) line() int    { return n.node.Line }
func (n yamlNode) isNull() bool { return n.is(yaml.ScalarNode) && n.node.ShortTag() == "!!null" }

func (n yamlNode) is(kind yaml.Kind) bool { return yamlfile.Resolve(n.node).Kind == kind }

func (n yamlNode) members() ([]member, error) {
	if !n.is(yaml.MappingNode) {
		return nil, atLine(n.line(), errNoMapping)
	}
	entries, err := n.writer.expander.Entries(yamlfile.Resolve(n.node))
	members := make([]member, len(entries))
	for i, entry := range entries {
		members[i] = member{name: entry.Key, line: entry.Line, value: yamlNode{entry.Value, n.writer}}
	}
	return members, err
}

func (n yamlNode) elements() ([]node, error) {
	if !n.is(yaml.SequenceNode) {
		return nil, atLine(n.line(), errNoList)
	}
	content := yamlfile.Resolve(n.node).Content
	elements := make([]node, len(content))
	for i, element := range content {
		elements[i] = yamlNode{element, n.writer}
	}
	return elements, nil
}

func (n yamlNode) json() ([]byte, error) {
	start := n.writer.Len()
	err := n.writer.value(n.node, inFields)
	return n.writer.Bytes()[start:], err
}

// jsonNode implements node.
type jsonNode struct {
	text  []byte // valid JSON
	start int    // the line on which it starts
}

func (n jsonNode) line() int    { return n.start }
func (n jsonNode) isNull() bool { return n.text[0] == 'n' }

func (n jsonNode) members() ([]member, error) {
	if n.text[0] != '{' {
		return nil, atLine(n.start, errNoMapping)
	}
	parts, err := n.split()
	if err != nil {
		return nil, err
	}

	members := make([]member, 0, len(parts)/2)
	lines := make(map[string]int, len(parts)/2)
	for i := 0; i < len(parts); i += 2 {
		key := parts[i]
		name, err := fields.Text(key.text)
		if first, seen := lines[name]; seen {
			err = fmt.Errorf("%.100s is already set on line %d", name, first)
		}
		if err != nil {
			return nil, atLine(key.start, err)
		}
		lines[name] = key.start
		members = append(members, member{name: name, line: key.start, value: parts[i+1]})
	}
	return members, nil
}

func (n jsonNode) elements() ([]node, error) {
	if n.text[0] != '[' {
		return nil, atLine(n.start, errNoList)
	}
	parts, err := n.split()
	elements := make([]node, len(parts))
	for i, part := range parts {
		elements[i] = part
	}
	return elements, err
}

// split returns the elements of an array, or the names and values of an object in turn.
func (n jsonNode) split() (parts []jsonNode, err error) {
	// Duplicate names and unpaired surrogates are left to the reader of each value, which allows them
	// in a payload.
	decoder := jsontext.NewDecoder(bytes.NewBuffer(n.text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	if _, err := decoder.ReadToken(); err != nil {
		return nil, atLine(n.start, err)
	}

	line := n.start
	counted := 0 // line is that of this offset
	for decoder.PeekKind() != '}' && decoder.PeekKind() != ']' {
		value, err := decoder.ReadValue()
		if err != nil {
			return nil, atLine(line, err)
		}
		end := int(decoder.InputOffset())
		start := end - len(value)
		line += bytes.Count(n.text[counted:start], []byte("\n"))
		counted = start
		parts = append(parts, jsonNode{text: n.text[start:end], start: line})
	}
	return parts, nil
}

// json removes the spacing, so that a payload does not depend on the file's indentation and line
// endings.
func (n jsonNode) json() ([]byte, error) {
	value := jsontext.Value(bytes.Clone(n.text))
	err := value.Compact()
	return value, err
}
