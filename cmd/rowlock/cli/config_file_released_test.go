package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/test/randomyaml"
	"github.com/rowlock/rowlock/internal/yamlfile"
)

// TestConfigFileIsReadAsReleased compares the reader with that of 0.9.0, whose functions follow.
func TestConfigFileIsReadAsReleased(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rowlock.yaml")
	rapid.Check(t, func(t *rapid.T) {
		text := []byte("labels: " + randomyaml.Value(t))
		var document yaml.Node
		if err := errors.Join(yaml.Unmarshal(text, &document), os.WriteFile(path, text, 0o600)); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		want, refusal := releasedText(document.Content[0].Content[1])
		got, err := ReadConfigFile(path, []string{"labels"})
		if (err == nil) != (refusal == nil) || err == nil && got["labels"].text != want {
			t.Fatalf("%s: got %q and %v, want %q and %v", text, got["labels"].text, err, want, refusal)
		}
	})
}

// releasedEntries calls fn for each entry of a mapping, including entries merged with "<<". A duplicate key is an error.
func releasedEntries(node *yaml.Node, fn func(key, value *yaml.Node) error) error {
	lines := map[string]int{}
	var merged []*yaml.Node
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, value := node.Content[i], yamlfile.Resolve(node.Content[i+1])
		if key.ShortTag() == "!!merge" {
			merged = append(merged, value)
			if value.Kind == yaml.SequenceNode {
				merged = append(merged[:len(merged)-1], value.Content...)
			}
			continue
		}
		if before := lines[key.Value]; before != 0 {
			return fmt.Errorf("line %d: %s is already set on line %d", key.Line, key.Value, before)
		}
		lines[key.Value] = key.Line
		if err := fn(key, value); err != nil {
			return err
		}
	}
	for _, other := range merged {
		if err := releasedEntries(yamlfile.Resolve(other), func(key, value *yaml.Node) error {
			if lines[key.Value] != 0 { // The mapping's own keys override merged keys.
				return nil
			}
			lines[key.Value] = key.Line
			return fn(key, value)
		}); err != nil {
			return err
		}
	}
	return nil
}

// releasedText converts a config file value to flag syntax. The items of lists and mappings are joined with commas.
func releasedText(node *yaml.Node) (string, error) {
	node = yamlfile.Resolve(node)
	switch node.Kind {
	case yaml.SequenceNode:
		items := make([]string, 0, len(node.Content))
		for _, item := range node.Content {
			text, err := releasedText(item)
			if err != nil {
				return "", err
			}
			items = append(items, text)
		}
		return input.JoinList(items), nil
	case yaml.MappingNode:
		var items []string
		err := releasedEntries(node, func(key, value *yaml.Node) error {
			text, err := releasedText(value)
			items = append(items, key.Value+"="+text)
			return err
		})
		return input.JoinList(items), err
	}
	if node.ShortTag() == "!!null" {
		return "", errors.New("has no value")
	}
	return node.Value, nil
}
