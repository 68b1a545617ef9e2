package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/yamlfile"
)

// Setting is a value from the environment or the config file, in the syntax of the corresponding
// flag.
type Setting struct {
	text   string
	source string // origin of the value, for error messages
}

// ReadConfigFile returns the file's values by flag name. A key that no command knows is an error:
// own has the running command's settings, and all is called only for a key that is not among them.
// Values keep their original text, so labels such as 01234 and 1.10 are not converted to numbers.
func ReadConfigFile(path string, own []string, all func() []string) (map[string]Setting, error) {
	if path == "" {
		return nil, nil
	}
	wrong := func(format string, args ...any) error {
		return Usagef("config file %s: %s", path, fmt.Sprintf(format, args...))
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, wrong("no such file")
	}
	if err != nil {
		return nil, wrong("%s", err)
	}
	defer file.Close()
	raw, err := yamlfile.Read(file)
	if err != nil {
		return nil, wrong("%s", err)
	}
	expander := new(yamlfile.Expander)
	entries, err := parseDocument(expander, raw)
	if err != nil {
		return nil, wrong("%s", err)
	}
	values := map[string]Setting{}
	known := own
	for _, entry := range entries {
		name := flagName(entry.Key)
		if !slices.Contains(known, name) {
			known = all()
		}
		if !slices.Contains(known, name) || name == "config" {
			if near := input.Nearest(name, known); near != "" {
				return nil, wrong("unknown setting %q: did you mean %q?", entry.Key, near)
			}
			return nil, wrong("unknown setting %q", entry.Key)
		}
		text, err := settingText(expander, entry.Value)
		if err != nil {
			return nil, wrong("line %d: %s: %s", entry.Line, entry.Key, err)
		}
		values[name] = Setting{text: text, source: fmt.Sprintf("config file %s: line %d: %s", path, entry.Line, name)}
	}
	return values, nil
}

// parseDocument returns the entries of a file that must contain at most one YAML document, which
// must be a mapping.
func parseDocument(expander *yamlfile.Expander, text []byte) ([]yamlfile.Entry, error) {
	var root, more yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&root); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, yamlError(err)
	}
	if err := d.Decode(&more); !errors.Is(err, io.EOF) {
		if err != nil {
			return nil, yamlError(err)
		}
		return nil, fmt.Errorf("line %d: unexpected second YAML document", more.Line)
	}
	node := root.Content[0]
	if node.ShortTag() == "!!null" { // The file contains only comments.
		return nil, nil
	}
	if node.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("line %d: want one setting per line, such as addr: 127.0.0.1:7300", node.Line)
	}
	if err := expander.CheckAliases(&root); err != nil {
		return nil, err
	}
	return expander.Entries(node)
}

// yamlError removes the YAML library's prefix from err, and adds a hint about the usual causes of a
// tokenizer error.
func yamlError(err error) error {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	if strings.Contains(text, "cannot start any token") {
		text += ": indent with spaces, not tabs, and quote values that start with @, ` or %"
	}
	return errors.New(text)
}

// settingText converts a config file value to flag syntax. The items of lists and mappings are
// joined with commas.
func settingText(expander *yamlfile.Expander, node *yaml.Node) (string, error) {
	node = yamlfile.Resolve(node)
	if node.Kind == yaml.ScalarNode {
		if node.ShortTag() == "!!null" {
			return "", errors.New("has no value")
		}
		return node.Value, nil
	}
	entries, err := settingItems(expander, node)
	if err != nil {
		return "", err
	}
	items := make([]string, len(entries))
	for i, entry := range entries {
		text, err := settingText(expander, entry.Value)
		if err != nil {
			return "", err
		}
		if node.Kind == yaml.MappingNode {
			text = entry.Key + "=" + text
		}
		// Each level of nesting counts again, because joining copies the text and doubles its quotes.
		if err := expander.Spend(node, len(text)+len(",")); err != nil {
			return "", err
		}
		items[i] = text
	}
	return input.JoinList(items), nil
}

// settingItems returns the entries of a mapping, or the items of a list as entries without keys.
func settingItems(expander *yamlfile.Expander, node *yaml.Node) ([]yamlfile.Entry, error) {
	if node.Kind == yaml.MappingNode {
		return expander.Entries(node)
	}
	entries := make([]yamlfile.Entry, len(node.Content))
	for i, item := range node.Content {
		entries[i].Value = item
	}
	return entries, nil
}
