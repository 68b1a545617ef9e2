package main

import (
	"bufio"
	"fmt"
	"io/fs"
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

// readMutants reads the patches in a directory and below it, in the order of their paths.
func readMutants(dir string) ([]mutant, error) {
	var mutants []mutant
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".patch" {
			return err
		}
		f, err := readMutant(path)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		mutants = append(mutants, f)
		return nil
	})
	return mutants, err
}

// selectedBy reports whether an argument is the mutant's directory, or a part of its name.
func (f mutant) selectedBy(argument string) bool {
	return argument == filepath.Base(filepath.Dir(f.path)) || strings.Contains(f.name, argument)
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
