package cron

import "strings"

// members returns the values of a field's set in ascending order.
func members(set uint64) (values []int) {
	for v := range 63 { // without the star bit
		if set&(1<<v) != 0 {
			values = append(values, v)
		}
	}
	return values
}

// runs formats ascending values. A run of three or more consecutive values becomes its first and
// last value, joined by separator.
func runs(values []int, separator string, name func(int) string) (items []string) {
	for i := 0; i < len(values); i++ {
		end := i
		for end+1 < len(values) && values[end+1] == values[end]+1 {
			end++
		}
		item := name(values[i])
		if end-i >= 2 {
			item = item + separator + name(values[end])
			i = end
		}
		items = append(items, item)
	}
	return items
}

// formatRuns writes ascending values as a field.
func formatRuns(values []int, name func(int) string) string {
	return strings.Join(runs(values, "-", name), ",")
}

// joinLists rejoins fields that were split by a space next to a comma, hyphen or slash.
func joinLists(fields []string) (joined []string) {
	for i, f := range fields {
		if i > 0 && (strings.ContainsAny(f[:1], ",-") || f == "/" || strings.ContainsAny(fields[i-1][len(fields[i-1])-1:], ",-/")) {
			joined[len(joined)-1] += f
		} else {
			joined = append(joined, f)
		}
	}
	return joined
}
