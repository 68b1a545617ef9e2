package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// relocateAll rewrites the patches whose lines have moved to another file or whose test has moved to another package. It prints the patches
// that it changed and those that need manual work.
func relocateAll(ctx context.Context, root string, mutants []mutant) error {
	source, err := readSource(ctx, root)
	if err != nil {
		return err
	}
	left := 0
	for _, f := range mutants {
		changed, err := source.relocate(ctx, f)
		switch {
		case err != nil:
			left++
			fmt.Printf("%s: %v\n", f.name, err)
		case changed:
			fmt.Printf("%s: moved\n", f.name)
		}
	}
	if left > 0 {
		return fmt.Errorf("%d patches must be rewritten", left)
	}
	return nil
}

// source holds the lines of each Go file in a tree.
type source struct {
	root  string
	files map[string][]string
}

func readSource(ctx context.Context, root string) (source, error) {
	list := exec.CommandContext(ctx, "git", "ls-files", "--cached", "--others", "--exclude-standard", "*.go")
	list.Dir = root
	out, err := list.Output()
	if err != nil {
		return source{}, fmt.Errorf("list the source tree: %w", err)
	}
	s := source{root: root, files: map[string][]string{}}
	for _, name := range strings.Fields(string(out)) {
		if content, err := os.ReadFile(filepath.Join(root, name)); err == nil {
			s.files[name] = strings.Split(string(content), "\n")
		}
	}
	return s, nil
}

// hunk is one change of a patch: its file, the original lines, and the patch text.
type hunk struct {
	file   string
	before []string
	text   []string // with the marks ' ', '-' and '+'
}

// relocate rewrites the mutant's patch if necessary, and reports whether it did.
func (s source) relocate(ctx context.Context, f mutant) (bool, error) {
	content, err := os.ReadFile(f.path)
	if err != nil {
		return false, err
	}
	header, diff, _ := strings.Cut(string(content), "\ndiff ")
	moved, err := s.relocateTest(header, f)
	if err != nil {
		return false, err
	}
	patch := "diff " + diff
	if apply(ctx, s.root, f, "--check") != nil {
		if patch, err = s.relocateHunks(readHunks(patch)); err != nil {
			return false, err
		}
	}
	rewritten := moved + "\n" + patch
	if rewritten == string(content) {
		return false, nil
	}
	return true, os.WriteFile(f.path, []byte(rewritten), 0o644)
}

func readHunks(patch string) []hunk {
	var hunks []hunk
	file := ""
	for line := range strings.Lines(patch) {
		line = strings.TrimSuffix(line, "\n")
		switch {
		case strings.HasPrefix(line, "--- a/"):
			file = strings.TrimPrefix(line, "--- a/")
		case strings.HasPrefix(line, "diff "), strings.HasPrefix(line, "index "), strings.HasPrefix(line, "+++ "):
		case strings.HasPrefix(line, "@@"):
			hunks = append(hunks, hunk{file: file})
		case len(hunks) > 0 && !strings.HasPrefix(line, `\`):
			h := &hunks[len(hunks)-1]
			h.text = append(h.text, line)
			if !strings.HasPrefix(line, "+") {
				h.before = append(h.before, strings.TrimPrefix(strings.TrimPrefix(line, " "), "-"))
			}
		}
	}
	return hunks
}

// relocateHunks finds each hunk's lines in the source, and returns a patch with their current positions.
func (s source) relocateHunks(hunks []hunk) (string, error) {
	type place struct {
		line int
		hunk hunk
	}
	places := map[string][]place{}
	for _, h := range hunks {
		file, line, err := s.find(h)
		if err != nil {
			return "", err
		}
		places[file] = append(places[file], place{line, h})
	}
	var patch strings.Builder
	names := make([]string, 0, len(places))
	for name := range places {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		fmt.Fprintf(&patch, "diff --git a/%s b/%s\n--- a/%s\n+++ b/%s\n", name, name, name, name)
		slices.SortFunc(places[name], func(a, b place) int { return a.line - b.line })
		shift := 0
		for _, p := range places[name] {
			after := 0
			for _, line := range p.hunk.text {
				if !strings.HasPrefix(line, "-") {
					after++
				}
			}
			fmt.Fprintf(&patch, "@@ -%d,%d +%d,%d @@\n%s\n", p.line, len(p.hunk.before), p.line+shift, after, strings.Join(p.hunk.text, "\n"))
			shift += after - len(p.hunk.before)
		}
	}
	return patch.String(), nil
}

// find returns the position of the hunk's original lines. They must occur once in the hunk's own file, or else once in the whole tree.
func (s source) find(h hunk) (string, int, error) {
	if at := index(s.files[h.file], h.before); len(at) == 1 {
		return h.file, at[0], nil
	}
	file, line, found := "", 0, 0
	for name, lines := range s.files {
		for _, at := range index(lines, h.before) {
			file, line = name, at
			found++
		}
	}
	if found != 1 {
		return "", 0, fmt.Errorf("the lines that it changes in %s are in %d places", h.file, found)
	}
	return file, line, nil
}

// index returns the 1-based numbers of the lines where part begins.
func index(lines, part []string) []int {
	var found []int
	for i := 0; i+len(part) <= len(lines); i++ {
		if slices.Equal(lines[i:i+len(part)], part) {
			found = append(found, i+1)
		}
	}
	return found
}

// testNames matches the test names in the argument of `go test -run`.
var testNames = regexp.MustCompile(`\b(?:Test|Example|Fuzz)\w+`)

// lostTests returns the tests that the mutant names and its package doesn't have.
func (s source) lostTests(f mutant) []string {
	var lost []string
	for i, arg := range f.test {
		if i == 0 || f.test[i-1] != "-run" {
			continue
		}
		for _, name := range testNames.FindAllString(arg, -1) {
			if !slices.Contains(s.testDirs(name), packageDir(f)) {
				lost = append(lost, name)
			}
		}
	}
	return lost
}

// packageDir returns the directory of the package whose tests the mutant runs.
func packageDir(f mutant) string {
	for _, arg := range f.test {
		if strings.HasPrefix(arg, "./") {
			return filepath.Clean(arg)
		}
	}
	return "."
}

// testDirs returns the directories that have a test whose name begins with name.
func (s source) testDirs(name string) []string {
	var dirs []string
	for file, lines := range s.files {
		if strings.HasSuffix(file, "_test.go") && slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, "func "+name) }) {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// relocateTest returns the patch's header, updated to name the package that now has the test.
func (s source) relocateTest(header string, f mutant) (string, error) {
	lost := s.lostTests(f)
	if len(lost) == 0 {
		return header, nil
	}
	dirs := s.testDirs(lost[0])
	if len(dirs) != 1 {
		return "", fmt.Errorf("%s is in %d packages", lost[0], len(dirs))
	}
	old, dir := "./"+packageDir(f), "./"+dirs[0]
	return string(bytes.Replace([]byte(header), []byte(old+" "), []byte(dir+" "), 1)), nil
}
