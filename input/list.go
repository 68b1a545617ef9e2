package input

import (
	"errors"
	"fmt"
	"strings"
)

// Pair is a key and its value.
type Pair struct{ Key, Value string }

// List parses a comma-separated list and trims white space from each item. An item in double quotes
// can contain commas, keeps its white space, and can be empty. A quote inside it is doubled. An
// unquoted empty item is an error, because it usually comes from an unset variable.
func List(s string) ([]string, error) {
	var items []string
	for rest, more := Trim(s), Trim(s) != ""; more; {
		item, after, another, err := listItem(strings.TrimLeft(rest, " \t\r\n"))
		if err != nil {
			return nil, err
		}
		items = append(items, item)
		rest = after
		more = another
	}
	return items, nil
}

// listItem parses one item, up to the next unquoted comma.
func listItem(s string) (item, rest string, more bool, err error) {
	if !strings.HasPrefix(s, `"`) {
		item, rest, more = strings.Cut(s, ",")
		item = Trim(item)
		if item == "" {
			return "", "", false, errors.New("the list has an empty item")
		}
		return item, rest, more, nil
	}
	var text strings.Builder
	for s = s[1:]; ; {
		part, after, closed := strings.Cut(s, `"`)
		text.WriteString(part)
		if !closed {
			return "", "", false, errors.New("unclosed quote")
		}
		if !strings.HasPrefix(after, `"`) {
			after = Trim(after)
			if after != "" && after[0] != ',' {
				return "", "", false, fmt.Errorf("want a comma after the quote, not %q", after)
			}
			rest, more = strings.CutPrefix(after, ",")
			return text.String(), rest, more, nil
		}
		text.WriteByte('"')
		s = after[1:]
	}
}

// JoinList formats items in the syntax that List parses.
func JoinList(items []string) string {
	written := make([]string, len(items))
	for i, item := range items {
		if strings.ContainsAny(item, `,"`) || item != Trim(item) || item == "" {
			item = `"` + strings.ReplaceAll(item, `"`, `""`) + `"`
		}
		written[i] = item
	}
	return strings.Join(written, ",")
}

// Pairs parses a list of the form key=value,key=value and trims white space from keys and values.
// If there is only one pair, commas are part of its value. Otherwise, a pair that contains a comma
// must be quoted as a whole, as in "title=Ham, spiced",size=4.
func Pairs(s string) ([]Pair, error) {
	items := []string{Trim(s)}
	if strings.Count(s, "=") != 1 || strings.HasPrefix(items[0], `"`) {
		var err error
		if items, err = List(s); err != nil {
			return nil, err
		}
	}
	pairs := make([]Pair, 0, len(items))
	for _, item := range items {
		key, value, ok := strings.Cut(item, "=")
		key = Trim(key)
		if !ok || key == "" {
			return nil, fmt.Errorf("%q is not key=value; quote the whole pair if it contains a comma", item)
		}
		pairs = append(pairs, Pair{key, Trim(value)})
	}
	return pairs, nil
}

// Name returns the element of names that matches s. It ignores case, and treats spaces, hyphens and
// underscores as equal.
func Name(s string, names []string) (string, bool) {
	plain := func(s string) string {
		return strings.ToLower(strings.NewReplacer(" ", "_", "-", "_").Replace(Trim(s)))
	}
	given := plain(s)
	for _, name := range names {
		if given == plain(name) {
			return name, true
		}
	}
	return "", false
}
