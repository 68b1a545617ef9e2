package archtest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Package holds fields of the output of `go list -json`.
type Package struct {
	ImportPath   string
	Name         string
	Dir          string
	Export       string // the file with its compiled types, if it was listed with -export
	GoFiles      []string
	TestGoFiles  []string
	XTestGoFiles []string
	Imports      []string
	TestImports  []string
	XTestImports []string
	Deps         []string          // transitive dependencies, excluding those of tests
	ImportMap    map[string]string // imports that resolve to another path, as vendored ones do
	Module       *struct {
		Path, Dir string
		Main      bool
	}
	Error *struct{ Err string }
}

// Load lists the packages of the module in dir, with their system tests.
func Load(dir string) ([]Package, error) {
	return list(dir, append(os.Environ(), "GOWORK=off"), "-tags=system", "./...") // ignore any enclosing workspace
}

// list runs go list with the given flags and patterns.
func list(dir string, env []string, args ...string) ([]Package, error) {
	const fields = "ImportPath,Name,Dir,Export,GoFiles,TestGoFiles,XTestGoFiles,Imports,TestImports,XTestImports,Deps,ImportMap,Module,Error"
	var stderr bytes.Buffer
	command := exec.Command("go", append([]string{"list", "-e", "-json=" + fields}, args...)...)
	command.Dir, command.Env, command.Stderr = dir, env, &stderr
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w: %s", dir, err, stderr.String())
	}
	var all []Package
	for in := json.NewDecoder(bytes.NewReader(out)); ; {
		var p Package
		if err := in.Decode(&p); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, fmt.Errorf("go list in %s: %w", dir, err)
		}
		if p.Error != nil {
			return nil, fmt.Errorf("%s: %s", p.ImportPath, p.Error.Err)
		}
		all = append(all, p)
	}
}

// rel returns an import path relative to the package's module, or false if it belongs to another module.
func (p *Package) rel(path string) (string, bool) {
	if path == p.Module.Path {
		return ".", true
	}
	return strings.CutPrefix(path, p.Module.Path+"/")
}

// files returns the paths of the package's Go files, optionally including its tests.
func (p *Package) files(tests bool) []string {
	names := p.GoFiles
	if tests {
		names = append(append(append([]string(nil), names...), p.TestGoFiles...), p.XTestGoFiles...)
	}
	paths := make([]string, 0, len(names))
	for _, name := range names {
		paths = append(paths, filepath.Join(p.Dir, name))
	}
	return paths
}
