package snippets

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var boundary = regexp.MustCompile(`^\s*(?:// ?#|# )(?:region (\S+)|endregion\b.*)$`)

// region returns the named region of a file, or the whole file if name is empty. It omits the comments that delimit regions.
func region(text, name string) (string, error) {
	open := []string{""} // the enclosing regions, starting with the file itself
	var parts, part []string
	for line := range strings.SplitSeq(text, "\n") {
		match := boundary.FindStringSubmatch(line)
		switch {
		case match == nil:
			if slices.Contains(open, name) {
				part = append(part, line)
			}
		case match[1] != "":
			open = append(open, match[1])
		case len(open) == 1:
			return "", errors.New("an endregion has no region")
		default:
			if open[len(open)-1] == name {
				parts, part = append(parts, dedent(part)), nil
			}
			open = open[:len(open)-1]
		}
	}
	switch {
	case len(open) > 1:
		return "", fmt.Errorf("the region %s has no end", open[len(open)-1])
	case name == "":
		return dedent(part), nil
	case len(parts) == 0:
		return "", fmt.Errorf("there is no region %s", name)
	}
	return strings.Join(parts, "\n\n"), nil
}

// dedent joins lines without their common indentation, and without empty lines at either end.
func dedent(lines []string) string {
	var widths []int
	for _, line := range lines {
		if line != "" {
			widths = append(widths, len(indentation(line)))
		}
	}
	var text strings.Builder
	for _, line := range lines {
		if line != "" {
			text.WriteString(line[slices.Min(widths):])
		}
		text.WriteByte('\n')
	}
	return strings.Trim(text.String(), "\n")
}

func indentation(line string) string {
	return line[:len(line)-len(strings.TrimLeft(line, " \t"))]
}
