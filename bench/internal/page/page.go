// Package page updates the generated sections of a Markdown file.
package page

import (
	"fmt"
	"os"
	"strings"
)

// Check reports an error unless the file has both markers, so that a benchmark can fail before it measures.
func Check(file, begin, end string) error {
	_, _, err := split(file, begin, end)
	return err
}

// Replace replaces the text between two markers.
func Replace(file, begin, end, section string) error {
	before, after, err := split(file, begin, end)
	if err != nil {
		return err
	}
	return os.WriteFile(file, []byte(before+begin+section+end+after), 0o644)
}

func split(file, begin, end string) (before, after string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", "", err
	}
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return "", "", fmt.Errorf("%s lacks the markers %q and %q", file, strings.TrimSpace(begin), strings.TrimSpace(end))
	}
	return before, after, nil
}
