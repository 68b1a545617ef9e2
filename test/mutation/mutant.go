package main

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// mutant is one patch and the test that must catch it.
type mutant struct {
	name string
	path string // the patch's absolute path
	rule string
	test []string // arguments of go test
	// survey means that the test is not the mutant's own. A miss is then expected, and not worth confirming with a second build.
	survey bool
}

// readMutants reads the patches of a directory, in the order of their names.
func readMutants(dir string) ([]mutant, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.patch"))
	if err != nil {
		return nil, err
	}
	mutants := make([]mutant, 0, len(paths))
	for _, path := range paths {
		f, err := readMutant(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		mutants = append(mutants, f)
	}
	return mutants, nil
}

// readMutant parses a patch's header, which is the text before the first diff.
func readMutant(path string) (mutant, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return mutant{}, err
	}
	file, err := os.Open(path)
	if err != nil {
		return mutant{}, err
	}
	defer file.Close()
	f := mutant{name: strings.TrimSuffix(filepath.Base(path), ".patch"), path: absolute}
	lines := bufio.NewScanner(file)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "diff ") {
		key, value, _ := strings.Cut(lines.Text(), ":")
		switch key {
		case "Rule":
			f.rule = strings.TrimSpace(value)
		case "Test":
			f.test = strings.Fields(value)
		}
	}
	if f.rule == "" || len(f.test) == 0 {
		return f, fmt.Errorf("the header needs both Rule and Test")
	}
	return f, lines.Err()
}
