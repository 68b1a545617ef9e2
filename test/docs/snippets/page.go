package snippets

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

var (
	marker = regexp.MustCompile(`^<!-- (from|run by): (\S+) -->$`)
	// program matches the start of a block that needs a marker.
	program = regexp.MustCompile("^```(go|python|py|ts|typescript|js|javascript)$")
)

// Fill returns a page with the current text of each example. The error lists the blocks that have no source.
func Fill(files fs.FS, page string) (string, error) {
	var out, source []string // source is the marker that applies to the next block
	var errs []error
	lines := strings.Split(page, "\n")
	for i := 0; i < len(lines); i++ {
		out = append(out, lines[i])
		line := strings.TrimSpace(lines[i])
		if marker.MatchString(line) {
			source = marker.FindStringSubmatch(line)
		}
		if !strings.HasPrefix(line, "```") {
			continue
		}
		end := i + 1
		for end < len(lines) && strings.TrimSpace(lines[end]) != "```" {
			end++
		}
		if end == len(lines) {
			return page, fmt.Errorf("line %d: the block has no end", i+1)
		}
		body, err := content(files, source, lines[i], lines[i+1:end])
		if err != nil {
			errs = append(errs, fmt.Errorf("line %d: %w", i+1, err))
		}
		out = append(append(out, body...), lines[end])
		i, source = end, nil
	}
	return strings.Join(out, "\n"), errors.Join(errs...)
}

// content returns the lines that a block must have, indented like its opening fence. After an error, it returns the current lines.
func content(files fs.FS, source []string, fence string, current []string) ([]string, error) {
	if source == nil {
		if program.MatchString(strings.TrimSpace(fence)) {
			return current, errors.New("no test runs this block; see 'go doc ./test/docs/snippets'")
		}
		return current, nil
	}
	file, name, _ := strings.Cut(source[2], "#")
	text, err := fs.ReadFile(files, file)
	if err != nil || source[1] == "run by" {
		return current, err
	}
	code, err := region(string(text), name)
	if err != nil {
		return current, fmt.Errorf("%s: %w", file, err)
	}
	lines := strings.Split(withImports(file, string(text), code), "\n")
	for i, line := range lines {
		if line != "" {
			lines[i] = indentation(fence) + line
		}
	}
	return lines, nil
}
