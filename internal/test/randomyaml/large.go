package randomyaml

import (
	"fmt"
	"strings"
)

// Keys returns n entries for a mapping in braces. They are valid in JSON too.
func Keys(n int) string {
	entries := make([]string, n)
	for i := range entries {
		entries[i] = fmt.Sprintf(`"k%d": "1"`, i)
	}
	return strings.Join(entries, ",\n ")
}

// Chain returns the items of a list: first, and then n times link, in which each * is an alias of the previous item. The anchor of the
// last item is named c followed by n.
func Chain(first, link string, n int) string {
	items := []string{"&c0 " + first}
	for i := range n {
		items = append(items, fmt.Sprintf("&c%d %s", i+1, strings.ReplaceAll(link, "*", fmt.Sprint("*c", i))))
	}
	return strings.Join(items, ", ")
}

// Unbounded returns short values that a reader must refuse, each with a part of the error.
func Unbounded() map[string]string {
	const cycle, expands = "the anchor x contains itself", "expands to more than the limit of 64 MiB"
	list := func(items string) string { return "[" + items + "]" }
	values := map[string]string{
		"&x [*x]":                       cycle,
		"&x {a: *x}":                    cycle,
		"&x {<<: *x}":                   cycle,
		"&x {a: &y {b: *x}, c: *y}":     cycle,
		"&x {a: &y {<<: [*x]}, <<: *y}": cycle,
	}
	values[list(Chain("lol", "[*, *]", 60))] = expands
	values[list(Chain("[]", "[*, *]", 60))] = expands
	values[list(Chain("{}", "{a: *, b: *}", 60))] = expands
	values[list(Chain("{}", "{<<: {a: *, b: *}}", 60))] = expands
	values[list(Chain("1", "[*]", 20_000))] = "nested too deeply"

	// The result is small, because each mapping overrides the only key of the mappings that it merges.
	key := strings.Repeat("k", 1000)
	values[list(Chain("{}", "{"+key+": 1, <<: *}", 500))] = expands
	return values
}
