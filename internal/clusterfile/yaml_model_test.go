package clusterfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/test/randomyaml"
)

// TestYAMLMatchesTheModel compares the reader with a naive one, which lets the library's decoder check each document.
func TestYAMLMatchesTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := yamlSchedule + "  payload: " + randomyaml.Value(t)
		var document yaml.Node
		if err := yaml.Unmarshal([]byte(text), &document); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		entries, err := read(text)
		if refusal := document.Decode(new(any)); refusal != nil {
			if err == nil {
				t.Fatalf("%s: got no error, want %v", text, refusal)
			}
			return
		}
		var want struct {
			Task struct{ Payload json.RawMessage }
		}
		if err := json.Unmarshal([]byte(modelJSON(document.Content[0])), &want); err != nil {
			t.Fatal(err)
		}
		if err != nil || !bytes.Equal(entries[0].GetTask().GetPayload(), want.Task.Payload) {
			t.Fatalf("%s: got %v and %v, want %s", text, entries, err, want.Task.Payload)
		}
	})
}

func modelJSON(node *yaml.Node) string {
	var items []string
	node = modelTarget(node)
	switch {
	case node.Kind == yaml.MappingNode:
		for _, pair := range modelPairs(node) {
			items = append(items, strconv.Quote(pair[0].Value)+":"+modelJSON(pair[1]))
		}
		return "{" + strings.Join(items, ",") + "}"
	case node.Kind == yaml.SequenceNode:
		for _, item := range node.Content {
			items = append(items, modelJSON(item))
		}
		return "[" + strings.Join(items, ",") + "]"
	case node.ShortTag() == "!!null":
		return "null"
	case slices.Contains([]string{"!!bool", "!!int", "!!float"}, node.ShortTag()):
		return strings.ToLower(node.Value)
	}
	return strconv.Quote(node.Value)
}

func modelPairs(mapping *yaml.Node) (pairs [][2]*yaml.Node) {
	var merged []*yaml.Node
	seen := map[string]bool{}
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, value := modelTarget(pair[0]), pair[1]
		switch {
		case pair[0].Tag != "!!merge" || key.Value != "<<":
			seen[key.Value] = true
			pairs = append(pairs, [2]*yaml.Node{key, value})
		case value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		default:
			merged = append(merged, value)
		}
	}
	for _, source := range merged {
		for _, pair := range modelPairs(modelTarget(source)) {
			if !seen[pair[0].Value] {
				seen[pair[0].Value] = true
				pairs = append(pairs, pair)
			}
		}
	}
	return pairs
}

func modelTarget(node *yaml.Node) *yaml.Node { return cmp.Or(node.Alias, node) }
