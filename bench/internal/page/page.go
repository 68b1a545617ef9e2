// Package page reads and updates the generated sections of a Markdown file. A section lies between the lines "<!-- begin NAME -->"
// and "<!-- end NAME -->".
package page

import (
	"fmt"
	"os"
	"strings"
)

// Check returns an error unless the file has the named section, so that a benchmark can fail before it measures.
func Check(file, name string) error {
	_, err := Read(file, name)
	return err
}

// Read returns the text of the named section.
func Read(file, name string) (string, error) {
	_, section, _, err := split(file, name)
	return section, err
}

// Replace replaces the text of the named section.
func Replace(file, name, text string) error {
	before, _, after, err := split(file, name)
	if err != nil {
		return err
	}
	return os.WriteFile(file, []byte(before+text+after), 0o644)
}

// split returns the named section, and the text before and after it, which includes the markers.
func split(file, name string) (before, section, after string, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", "", "", err
	}
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	section, after, found := strings.Cut(rest, end)
	if !found {
		return "", "", "", fmt.Errorf("%s lacks the markers %q and %q", file, strings.TrimSpace(begin), strings.TrimSpace(end))
	}
	return before + begin, section, end + after, nil
}
