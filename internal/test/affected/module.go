package main

import (
	"encoding/json"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// server is the package of the server's binary.
const server = "cmd/rowlock"

// serverBuilders are the packages through which tests build the server. They depend on it without importing it.
var serverBuilders = []string{"client/clienttest", "internal/test/process"}

// goPackage is what a package and its tests depend on. All paths are relative to the module's root, and name packages by their directories.
type goPackage struct {
	imports []string
	embeds  []string // patterns

	hasTests    bool
	testImports []string
	testPaths   testPaths
}

// module holds the packages of the main module by directory.
type module map[string]goPackage

// listedPackage holds fields of the output of `go list -json`.
type listedPackage struct {
	ImportPath    string
	Dir           string
	Module        struct{ Path string }
	Imports       []string
	EmbedPatterns []string
	TestGoFiles   []string
	TestImports   []string
	XTestGoFiles  []string
	XTestImports  []string
}

// loadModule lists the packages with the build tags that .ci/run uses. It tolerates broken code, which the checks will report.
func loadModule(root string) (module, error) {
	const fields = "ImportPath,Dir,Module,Imports,EmbedPatterns,TestGoFiles,TestImports,XTestGoFiles,XTestImports"
	out, err := output(root, "go", "list", "-e", "-tags=system,sdks", "-json="+fields, "./...")
	if err != nil {
		return nil, err
	}
	packages := module{}
	for decoder := json.NewDecoder(strings.NewReader(out)); decoder.More(); {
		var listed listedPackage
		if err := decoder.Decode(&listed); err != nil {
			return nil, fmt.Errorf("read the output of go list: %w", err)
		}
		dir, _ := listed.directory(listed.ImportPath)
		if packages[dir], err = listed.dependencies(dir); err != nil {
			return nil, err
		}
	}
	return packages, nil
}

func (l listedPackage) dependencies(dir string) (goPackage, error) {
	testFiles := slices.Concat(l.TestGoFiles, l.XTestGoFiles)
	p := goPackage{
		imports:     l.directories(l.Imports),
		hasTests:    len(testFiles) > 0,
		testImports: l.directories(slices.Concat(l.TestImports, l.XTestImports)),
	}
	if slices.Contains(serverBuilders, dir) {
		p.imports = append(p.imports, server)
	}
	for _, pattern := range l.EmbedPatterns {
		p.embeds = append(p.embeds, path.Join(dir, strings.TrimPrefix(pattern, "all:")))
	}
	for _, name := range testFiles {
		if err := p.testPaths.scan(dir, filepath.Join(l.Dir, name)); err != nil {
			return goPackage{}, err
		}
	}
	return p, nil
}

// directory returns the directory of an import path, or false if the path belongs to another module.
func (l listedPackage) directory(importPath string) (string, bool) {
	if importPath == l.Module.Path {
		return ".", true
	}
	return strings.CutPrefix(importPath, l.Module.Path+"/")
}

func (l listedPackage) directories(importPaths []string) (dirs []string) {
	for _, importPath := range importPaths {
		if dir, ok := l.directory(importPath); ok {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// owner returns the package in whose directory a file lies, or else the nearest one above it. The root package owns only its Go files.
func (m module) owner(file string) (string, bool) {
	if path.Dir(file) == "." {
		return ".", path.Ext(file) == ".go"
	}
	for dir := path.Dir(file); dir != "."; dir = path.Dir(dir) {
		if _, ok := m[dir]; ok {
			return dir, true
		}
	}
	return "", false
}

// matches reports whether a pattern of [path.Match] matches a file or one of the directories above it. The pattern "." matches every file.
func matches(pattern, file string) bool {
	for ; file != "."; file = path.Dir(file) {
		if ok, _ := path.Match(pattern, file); ok {
			return true
		}
	}
	return pattern == "."
}

func matchesAny(patterns []string, file string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, file) })
}
