package randomyaml

import (
	"fmt"
	"strings"

	"pgregory.net/rapid"
)

// Value returns a YAML value on one line. Some values are invalid, for example because of a duplicate key, but none contains itself.
func Value(t *rapid.T) string {
	g := generator{t: t}
	return g.value(4)
}

type generator struct {
	t *rapid.T
	// The aliases of the anchors that have ended.
	aliases, mappings, texts []string
}

func (g *generator) pick(choices ...string) string {
	return rapid.SampledFrom(choices).Draw(g.t, "choice")
}

func (g *generator) oneIn(n int) bool { return rapid.IntRange(1, n).Draw(g.t, "chance") == n }

func (g *generator) value(depth int) string {
	switch {
	case len(g.aliases) > 0 && g.oneIn(5):
		return g.pick(g.aliases...)
	case depth <= 0 || depth < 4 && g.oneIn(3):
		return g.scalar()
	case g.oneIn(3):
		return g.anchor(new([]string), "["+g.list(func() string { return g.value(depth - 1) })+"]")
	}
	return g.mapping(depth)
}

// scalar offers only strings for use as keys. The library's decoder converts other keys, and then skips or checks other values of a merge
// than a reader that compares their text.
func (g *generator) scalar() string {
	if g.oneIn(2) {
		return g.anchor(&g.texts, g.pick(`a`, `b`, `"0123"`, `no`, `"a, b"`, `'"'`, `""`, `!!str 1`, `é`))
	}
	return g.anchor(new([]string), g.pick(`1`, `1.10`, `True`, `2030-01-05`, `~`))
}

func (g *generator) mapping(depth int) string {
	unused := rapid.Permutation([]string{`a`, `b`, `c`, `d`, `7`, `"e f"`, `<<`, `<<`}).Draw(g.t, "keys")
	entry := func() string {
		key := unused[0]
		unused = unused[1:]
		if g.oneIn(20) {
			key = g.pick(append([]string{`a`, `"a"`, `""`}, g.texts...)...)
		}
		if key != "<<" || g.oneIn(20) {
			return key + " : " + g.value(depth-1)
		}
		if g.oneIn(2) {
			return "<<: " + g.source(depth)
		}
		return "<<: [" + g.list(func() string { return g.source(depth) }) + "]"
	}
	return g.anchor(&g.mappings, "{"+g.list(entry)+"}")
}

// source returns a mapping to merge.
func (g *generator) source(depth int) string {
	switch {
	case len(g.mappings) > 0 && !g.oneIn(3):
		return g.pick(g.mappings...)
	case depth <= 1:
		return "{a: merged}"
	}
	return g.mapping(depth - 1)
}

func (g *generator) list(item func() string) string {
	items := make([]string, rapid.IntRange(0, 4).Draw(g.t, "length"))
	for i := range items {
		items[i] = item()
	}
	return strings.Join(items, " , ")
}

// anchor gives some values an anchor, and adds its alias to those of the same kind.
func (g *generator) anchor(sameKind *[]string, value string) string {
	if !g.oneIn(2) {
		return value
	}
	name := fmt.Sprint("n", len(g.aliases))
	g.aliases = append(g.aliases, "*"+name)
	*sameKind = append(*sameKind, "*"+name)
	return "&" + name + " " + value
}
