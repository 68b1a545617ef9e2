package yamlfile

import "go.yaml.in/yaml/v3"

// Entry is a key of a mapping and its value, which may be an alias.
type Entry struct {
	Key   string
	Line  int // of the key
	Value *yaml.Node
}

// Entries returns a mapping's own entries, followed by those that it merges with "<<" and does not
// override. A duplicate key is an error.
func (x *Expander) Entries(mapping *yaml.Node) ([]Entry, error) {
	own, sources, err := x.split(mapping)
	if err != nil || len(sources) == 0 {
		return own, err
	}
	m := merger{expander: x, entries: own, keys: map[string]bool{}, merged: map[*yaml.Node]bool{}}
	for _, entry := range own {
		m.keys[entry.Key] = true
	}
	err = m.merge(sources)
	return m.entries, err
}

// entryBytes is the punctuation of an entry. It makes a merge count against the limit even if it
// has only empty keys, or none.
const entryBytes = len(`"":,`)

// spelling is a key as it is written. The key a and the alias *a are not duplicates.
type spelling struct {
	text  string
	alias bool
}

// split returns a mapping's own entries, and the mappings that it merges.
func (x *Expander) split(mapping *yaml.Node) (own []Entry, sources []*yaml.Node, err error) {
	lines := make(map[spelling]int, len(mapping.Content)/2)
	own = make([]Entry, 0, len(mapping.Content)/2)
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key := mapping.Content[i]
		value := mapping.Content[i+1]
		name := Resolve(key).Value
		written := spelling{key.Value, key.Kind == yaml.AliasNode}
		if first, seen := lines[written]; seen {
			return nil, nil, ErrorAt(key, "%.100s is already set on line %d", name, first)
		}
		lines[written] = key.Line
		if key.Tag != "!!merge" || key.Value != "<<" {
			own = append(own, Entry{Key: name, Line: key.Line, Value: value})
			continue
		}
		more, err := x.sources(value)
		if err != nil {
			return nil, nil, err
		}
		sources = append(sources, more...)
	}
	return own, sources, nil
}

// sources returns the mappings that the value of a merge key names. They may be aliases.
func (x *Expander) sources(value *yaml.Node) ([]*yaml.Node, error) {
	sources := []*yaml.Node{value}
	if value.Kind == yaml.SequenceNode {
		sources = value.Content
	}
	for _, source := range sources {
		if Resolve(source).Kind != yaml.MappingNode {
			return nil, ErrorAt(source, "<< can merge only a mapping or a list of mappings")
		}
	}
	return sources, x.Spend(value, (1+len(sources))*entryBytes)
}

// merger collects the entries of one mapping. The first value of a key wins.
type merger struct {
	expander *Expander
	entries  []Entry
	keys     map[string]bool
	// merged has the mappings that were visited. Merging one again adds nothing, and there can be
	// exponentially many paths to it.
	merged map[*yaml.Node]bool
}

func (m *merger) merge(sources []*yaml.Node) error {
	for _, source := range sources {
		mapping := Resolve(source)
		if m.merged[mapping] {
			continue
		}
		m.merged[mapping] = true
		entries, more, err := m.expander.split(mapping)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			// An overridden entry never reaches the caller, so only this count bounds the work on it.
			if err := m.expander.Spend(source, len(entry.Key)+entryBytes); err != nil {
				return err
			}
			if !m.keys[entry.Key] {
				m.keys[entry.Key] = true
				m.entries = append(m.entries, entry)
			}
		}
		if err := m.merge(more); err != nil {
			return err
		}
	}
	return nil
}
