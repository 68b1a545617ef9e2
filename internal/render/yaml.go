package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// toYAML converts JSON to block-style YAML, and preserves the order of the fields. It does not
// parse the JSON as YAML, which would reject some valid payloads, such as those with escaped
// surrogate pairs, control characters or long keys.
func toYAML(text []byte) ([]byte, error) {
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	node, err := readNode(dec)
	var b bytes.Buffer
	if err == nil {
		enc := yaml.NewEncoder(&b)
		enc.SetIndent(2)
		err = enc.Encode(node)
	}
	if err != nil {
		return nil, fmt.Errorf("encoding the output: %w", err)
	}
	return b.Bytes(), nil
}

// readNode reads the next JSON value or object key.
func readNode(dec *json.Decoder) (*yaml.Node, error) {
	token, err := dec.Token()
	if err != nil {
		return nil, err
	}
	switch token := token.(type) {
	case json.Delim:
		if token == '{' {
			return readContent(dec, yaml.MappingNode)
		}
		return readContent(dec, yaml.SequenceNode)
	case string:
		node := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: token}
		if strings.Contains(token, "\n") && strings.TrimLeftFunc(token, unicode.IsSpace) != token {
			node.Style = yaml.DoubleQuotedStyle // the encoder would write a block that it cannot parse
		}
		return node, nil
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}, nil
	default: // a number or a Boolean
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token)}, nil
	}
}

// readContent reads the rest of an object or array.
func readContent(dec *json.Decoder, kind yaml.Kind) (*yaml.Node, error) {
	node := &yaml.Node{Kind: kind}
	for dec.More() {
		child, err := readNode(dec)
		if err != nil {
			return nil, err
		}
		node.Content = append(node.Content, child)
	}
	_, err := dec.Token()
	return node, err
}
