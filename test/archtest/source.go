package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

// wallClock lists the functions of package time that read or wait for the wall clock.
var wallClock = []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "Tick", "NewTimer", "NewTicker"}

// source is one parsed file.
type source struct {
	path      string
	set       *token.FileSet
	file      *ast.File
	generated bool
}

func parse(path string) (source, error) {
	s := source{path: path, set: token.NewFileSet()}
	var err error
	s.file, err = parser.ParseFile(s.set, path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return s, fmt.Errorf("parse %s: %w", path, err)
	}
	s.generated = ast.IsGenerated(s.file)
	return s, nil
}

func (s *source) at(node ast.Node) string { return s.set.Position(node.Pos()).String() }

// calls returns the file's references to the named functions of the standard package pkg.
func (s *source) calls(pkg string, names ...string) []*ast.SelectorExpr {
	local := ""
	for _, spec := range s.file.Imports {
		if path, _ := strconv.Unquote(spec.Path.Value); path == pkg {
			local = pkg[strings.LastIndexByte(pkg, '/')+1:]
			if spec.Name != nil {
				local = spec.Name.Name
			}
		}
	}
	var found []*ast.SelectorExpr
	ast.Inspect(s.file, func(node ast.Node) bool {
		if selector, ok := node.(*ast.SelectorExpr); ok && local != "" {
			if x, ok := selector.X.(*ast.Ident); ok && x.Name == local && slices.Contains(names, selector.Sel.Name) {
				found = append(found, selector)
			}
		}
		return true
	})
	return found
}

// Purity checks that the state machine is deterministic. It may not import system packages, read a clock, start goroutines or use
// floating-point numbers.
func Purity(packages []Package) ([]string, error) {
	var broken []string
	for i := range packages {
		p := &packages[i]
		rel, _ := p.rel(p.ImportPath)
		if component(rel) != "task" && component(rel) != "protocol" {
			continue
		}
		for _, path := range p.Imports {
			if impure.MatchString(path) && !slices.Contains(excepted[rel], path) {
				broken = append(broken, fmt.Sprintf("%s imports %s: the core is pure", p.ImportPath, path))
			}
		}
		for _, path := range p.files(false) {
			s, err := parse(path)
			if err != nil {
				return nil, err
			}
			broken = append(broken, s.impurities()...)
		}
	}
	return broken, nil
}

func (s *source) impurities() []string {
	var broken []string
	for _, call := range s.calls("time", wallClock...) {
		broken = append(broken, fmt.Sprintf("%s: time.%s: the core reads no clock", s.at(call), call.Sel.Name))
	}
	ast.Inspect(s.file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.GoStmt:
			broken = append(broken, s.at(n)+": go: the core starts no goroutine")
		case *ast.ChanType:
			broken = append(broken, s.at(n)+": chan: the core uses no channels")
		case *ast.Ident:
			if n.Name == "float32" || n.Name == "float64" {
				broken = append(broken, fmt.Sprintf("%s: %s: processors differ in floating point, the core uses integers", s.at(n), n.Name))
			}
		}
		return true
	})
	return broken
}

// Smells checks that only programs exit the process, that only one package loads time zones, and that no test waits for a fixed time
// without a reason.
func Smells(packages []Package) ([]string, error) {
	var broken []string
	for i := range packages {
		p := &packages[i]
		var files, tests []source
		for _, path := range p.files(true) {
			s, err := parse(path)
			if err != nil {
				return nil, err
			}
			if s.generated {
				continue
			}
			files = append(files, s)
			if strings.HasSuffix(path, "_test.go") {
				tests = append(tests, s)
			} else if p.Name != "main" {
				for _, call := range s.calls("os", "Exit") {
					broken = append(broken, s.at(call)+": os.Exit outside of a program")
				}
			}
			if rel, _ := p.rel(p.ImportPath); rel != zoneData && !strings.HasSuffix(path, "_test.go") {
				for _, call := range s.calls("time", "LoadLocation") {
					broken = append(broken, s.at(call)+": time.LoadLocation prefers the host's data: use zoneinfo.Load")
				}
			}
		}
		simulated := findBubbles(files)
		for _, s := range tests {
			broken = slices.Concat(broken, s.fixedWaits(simulated), s.shortTimeouts(simulated), s.longByDefault(), s.unmarkedSystemTests())
		}
	}
	return broken, nil
}
