package archtest

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// mayUseOldGates lists the code outside Apply that runs on a state below task.MinLevel: files, and exported functions of package task.
var mayUseOldGates = []string{
	"raftfsm/flusher.go",           // writes the entries that precede the raise
	"raftfsm/offline/recover.go",   // writes entries for a stopped member
	"task.Machine.PrepareRecovery", // runs on the state of a stopped member
	"task.Machine.PrepareRestore",  // runs on the state of a backup
}

var (
	gateName  = regexp.MustCompile(`^([Ll]evel[A-Z0-9]\w*|BaseLevel|MinLevel)$`)
	levelName = regexp.MustCompile(`[Ff]eatureLevel(\(\))?$`)
)

// OldGates checks that only Apply knows the feature levels up to task.MinLevel, at which every serving cluster is. Outside package task,
// no code may name a gate of such a level or compare a feature level with its number. Inside, no query or exported function may name one.
// Tests are exempt.
func OldGates(packages []Package) ([]string, error) {
	files := map[string][]source{} // by package, relative to the module
	known := gates{}
	for i := range packages {
		rel, _ := packages[i].rel(packages[i].ImportPath)
		for _, name := range packages[i].files(false) {
			s, err := parse(name)
			if err != nil {
				return nil, err
			}
			files[rel] = append(files[rel], s)
			known.collect(s.file)
		}
	}

	var broken []string
	for rel, sources := range files {
		for _, s := range sources {
			if s.generated || slices.Contains(mayUseOldGates, path.Join(rel, filepath.Base(s.path))) {
				continue
			}
			for _, decl := range s.file.Decls {
				if function, ok := decl.(*ast.FuncDecl); ok && (rel != "task" || isQueryFile(filepath.Base(s.path)) || isOutsideApply(function)) {
					broken = append(broken, s.oldGates(function, known)...)
				}
			}
		}
	}
	slices.Sort(broken)
	return broken, nil
}

// isOutsideApply reports whether a function of package task is one that other packages call, and is not exempt.
func isOutsideApply(function *ast.FuncDecl) bool {
	name := "task."
	if function.Recv != nil {
		name += strings.TrimPrefix(types.ExprString(function.Recv.List[0].Type), "*") + "."
	}
	return function.Name.IsExported() && !slices.Contains(mayUseOldGates, name+function.Name.Name)
}

func (s *source) oldGates(function *ast.FuncDecl, known gates) (broken []string) {
	minLevel := known.level("task", &ast.Ident{Name: "MinLevel"})
	isOld := func(e ast.Expr) bool {
		level := known.level(s.file.Name.Name, e)
		return level > 1 && level <= minLevel && !strings.HasSuffix(types.ExprString(e), "MinLevel")
	}
	ast.Inspect(function, func(node ast.Node) bool {
		var gate ast.Expr
		switch n := node.(type) {
		case *ast.SelectorExpr:
			gate = n
		case *ast.Ident:
			gate = n
		case *ast.BinaryExpr:
			if number, ok := n.Y.(*ast.BasicLit); ok && levelName.MatchString(types.ExprString(n.X)) {
				gate = number
			}
		}
		if gate == nil || !isOld(gate) {
			return true
		}
		broken = append(broken, fmt.Sprintf("%s: %s: every cluster has reached this level, so only Apply may check it", s.at(gate), types.ExprString(gate)))
		return false
	})
	return broken
}

// gates holds the definitions of the constants that are named like gates, by the names of their package and themselves.
type gates map[[2]string]ast.Expr

func (g gates) collect(file *ast.File) {
	for node := range ast.Preorder(file) {
		decl, ok := node.(*ast.GenDecl)
		if !ok || decl.Tok != token.CONST {
			continue
		}
		for _, spec := range decl.Specs {
			constant := spec.(*ast.ValueSpec)
			for i, value := range constant.Values {
				if name := constant.Names[i].Name; gateName.MatchString(name) {
					g[[2]string{file.Name.Name, name}] = value
				}
			}
		}
	}
}

// level returns the value of a number or a gate in the package pkg, and 0 for any other expression.
func (g gates) level(pkg string, e ast.Expr) int {
	switch e := e.(type) {
	case *ast.BasicLit:
		number, _ := strconv.Atoi(e.Value)
		return number
	case *ast.Ident:
		return g.level(pkg, g[[2]string{pkg, e.Name}])
	case *ast.SelectorExpr:
		return g.level(types.ExprString(e.X), e.Sel)
	}
	return 0
}
