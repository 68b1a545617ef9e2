package main

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// causes maps each affected package to one of the changed files that affect it.
type causes map[string]string

// find returns the cause of the first package that matches one of the patterns.
func (c causes) find(patterns []string) (string, bool) {
	for _, dir := range slices.Sorted(maps.Keys(c)) {
		if matchesAny(patterns, dir) {
			return c[dir], true
		}
	}
	return "", false
}

// rebuilt returns the packages that the changed files are compiled into, directly or through imports.
func (m module) rebuilt(changed []string) causes {
	dirs := slices.Sorted(maps.Keys(m))
	rebuilt := causes{}
	var mark func(dir, file string)
	mark = func(dir, file string) {
		if rebuilt[dir] != "" {
			return
		}
		rebuilt[dir] = file
		for _, importer := range dirs {
			if slices.Contains(m[importer].imports, dir) {
				mark(importer, file)
			}
		}
	}
	for _, file := range changed {
		if path.Ext(file) == ".go" && !strings.HasSuffix(file, "_test.go") {
			mark(path.Dir(file), file) // even if the package is gone, others may still import it
		}
		for _, dir := range dirs {
			if matchesAny(m[dir].embeds, file) {
				mark(dir, file)
			}
		}
	}
	return rebuilt
}

// retested returns the packages whose tests the changed files can affect.
func (m module) retested(changed []string, rebuilt causes) causes {
	retested := causes{}
	for dir, p := range m {
		if file, ok := m.cause(dir, changed, rebuilt); ok && p.hasTests {
			retested[dir] = file
		}
	}
	return retested
}

// cause returns a changed file that can affect the tests of the package in dir.
func (m module) cause(dir string, changed []string, rebuilt causes) (string, bool) {
	p := m[dir]
	for _, file := range changed {
		if owner, ok := m.owner(file); ok && owner == dir || matchesAny(p.testPaths.files, file) {
			return file, true
		}
	}
	for _, linked := range append([]string{dir}, p.testImports...) {
		if file, ok := rebuilt[linked]; ok {
			return file, true
		}
	}
	return rebuilt.find(p.testPaths.programs)
}
