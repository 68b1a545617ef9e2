package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// callGraph says which objects of a package each one may use. It has more edges than any execution:
//
//   - A function uses all that its body names.
//   - A method of an interface uses every method of that name.
//   - A value that a package-level literal stores in a struct field is used by that field. Reading
//     one column of a table of functions therefore does not reach the other columns.
type callGraph map[types.Object][]types.Object

func newCallGraph(t *typed) callGraph {
	graph := callGraph{}
	methods := map[string][]types.Object{} // by name
	for _, file := range t.files {
		for _, decl := range file.Decls {
			switch decl := decl.(type) {
			case *ast.FuncDecl:
				function := t.info.Defs[decl.Name]
				graph.addUses(t, function, decl)
				if decl.Recv != nil {
					methods[function.Name()] = append(methods[function.Name()], function)
				}
			case *ast.GenDecl:
				if decl.Tok == token.VAR || decl.Tok == token.CONST {
					graph.addValues(t, decl)
				}
			}
		}
	}

	for _, object := range t.info.Defs {
		if receiver := receiverOf(object); receiver != nil && types.IsInterface(receiver) {
			graph[object] = methods[object.Name()]
		}
	}
	return graph
}

// addUses records that user uses all that a node names.
func (g callGraph) addUses(t *typed, user types.Object, node ast.Node) {
	for node := range ast.Preorder(node) {
		if name, ok := node.(*ast.Ident); ok && t.used(name) != nil {
			g[user] = append(g[user], t.used(name))
		}
	}
}

// addValues records the uses of a declaration of variables or constants.
func (g callGraph) addValues(t *typed, decl *ast.GenDecl) {
	for _, spec := range decl.Specs {
		spec := spec.(*ast.ValueSpec)
		for _, name := range spec.Names {
			ast.Inspect(spec, func(node ast.Node) bool {
				switch node := node.(type) {
				case *ast.KeyValueExpr:
					key, _ := node.Key.(*ast.Ident)
					if field, ok := t.used(key).(*types.Var); ok && field.IsField() {
						g.addUses(t, field, node.Value)
						return false
					}
				case *ast.Ident:
					g.addUses(t, t.info.Defs[name], node)
				}
				return true
			})
		}
	}
}

// reached maps each object that can be reached to the one that uses it, and a root to nil.
type reached map[types.Object]types.Object

// reach finds the shortest paths from the roots. It does not continue from an object for which stop
// returns true.
func (g callGraph) reach(roots []types.Object, stop func(types.Object) bool) reached {
	found := reached{}
	for _, root := range roots {
		found[root] = nil
	}
	for queue := slices.Clone(roots); len(queue) > 0; queue = queue[1:] {
		if stop(queue[0]) {
			continue
		}
		for _, used := range g[queue[0]] {
			if _, seen := found[used]; !seen {
				found[used] = queue[0]
				queue = append(queue, used)
			}
		}
	}
	return found
}

// pathTo describes how an object was reached.
func (r reached) pathTo(object types.Object) string {
	var names []string
	for ; object != nil; object = r[object] {
		names = append(names, qualifiedName(object))
	}
	slices.Reverse(names)
	return strings.Join(names, " > ")
}
