package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
)

// waitMarker begins the comment that explains a fixed wait.
const waitMarker = "// fixed wait: "

// fixedWaits reports the statements of a test file that only let real time pass: time.Sleep(d) and <-time.After(d). They are allowed
//   - in a function that uses testing/synctest, where time is simulated (see findBubbles);
//   - as the post statement or last statement of a for loop, which polls or paces;
//   - with a comment on the same line that begins with waitMarker.
//
// A function that does nothing but sleep is always reported, because it would hide its callers from this check.
func (s *source) fixedWaits(simulated bubbles) []string {
	sleeps, afters := s.calls("time", "Sleep"), s.calls("time", "After")
	isCall := func(e ast.Expr, functions []*ast.SelectorExpr) bool {
		call, ok := e.(*ast.CallExpr)
		return ok && slices.ContainsFunc(functions, func(f *ast.SelectorExpr) bool { return call.Fun == f })
	}
	waits := func(stmt *ast.ExprStmt) bool {
		receive, ok := stmt.X.(*ast.UnaryExpr)
		return isCall(stmt.X, sleeps) || ok && receive.Op == token.ARROW && isCall(receive.X, afters)
	}

	var broken []string
	for _, decl := range simulated.outside(s) {
		allowed := map[ast.Stmt]bool{}
		var wrapped ast.Stmt
		ast.Inspect(decl, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.FuncDecl:
				if n.Body != nil && len(n.Body.List) == 1 {
					wrapped = n.Body.List[0]
				}
			case *ast.CommClause: // a timeout in a select
				allowed[n.Comm] = true
			case *ast.ForStmt:
				allowed[n.Post], allowed[lastStatement(n.Body)] = true, true
			case *ast.RangeStmt:
				allowed[lastStatement(n.Body)] = true
			case *ast.ExprStmt:
				if waits(n) && !allowed[n] && (n == wrapped || !s.explained(n)) {
					broken = append(broken, s.at(n)+": a test sleeps: wait for a signal or a condition, or add `"+waitMarker+"reason`")
				}
			}
			return true
		})
	}
	return broken
}

// shortTimeout matches a literal duration of less than 30 seconds.
var shortTimeout = regexp.MustCompile(`^(([12]?\d \* )?time\.Second|(\d+ \* )?time\.M(illi|icro)second)( / \d+)?$`)

// shortTimeouts reports the cases of a select that fail a test after a short real time, which a slow machine can exceed. It does not
// evaluate named durations.
func (s *source) shortTimeouts(simulated bubbles) (broken []string) {
	for _, decl := range simulated.outside(s) {
		for node := range ast.Preorder(decl) {
			clause, ok := node.(*ast.CommClause)
			if !ok {
				continue
			}
			limit, timed := strings.CutPrefix(expression(clause.Comm), "<-time.After(")
			if timed && shortTimeout.MatchString(strings.TrimSuffix(limit, ")")) && slices.ContainsFunc(clause.Body, failsTest) {
				broken = append(broken, s.at(clause)+": a test depends on the machine's speed: wait at least 30 s, or use testing/synctest")
			}
		}
	}
	return broken
}

func failsTest(stmt ast.Stmt) bool {
	function, _, _ := strings.Cut(expression(stmt), "(")
	return slices.Contains([]string{".Fatal", ".Fatalf", ".Error", ".Errorf"}, path.Ext(function))
}

// expression returns the text of an expression statement, and "" for any other statement.
func expression(stmt ast.Stmt) string {
	if e, ok := stmt.(*ast.ExprStmt); ok {
		return types.ExprString(e.X)
	}
	return ""
}

// bubbles holds the declarations of a package and its tests that run in simulated time.
type bubbles map[ast.Decl]bool

// findBubbles returns the declarations that use testing/synctest, directly or through helpers of the same package. A method counts as a
// helper only in its own file, because its name does not identify it.
func findBubbles(files []source) bubbles {
	type helper struct{ scope, name string } // the scope is a package name for a function, and a path for a method
	found, helpers := bubbles{}, map[helper]bool{}
	for grew := true; grew; {
		grew = false
		for _, s := range files {
			calls, pkg := s.simulationCalls(), s.file.Name.Name
			simulates := func(node ast.Node) bool {
				switch n := node.(type) {
				case *ast.SelectorExpr:
					qualifier, _ := n.X.(*ast.Ident) // an external test names the package
					return slices.Contains(calls, n) || helpers[helper{s.path, n.Sel.Name}] ||
						qualifier != nil && helpers[helper{qualifier.Name, n.Sel.Name}]
				case *ast.CallExpr:
					name, ok := n.Fun.(*ast.Ident)
					return ok && helpers[helper{pkg, name.Name}]
				}
				return false
			}
			for _, decl := range s.file.Decls {
				if found[decl] || !slices.ContainsFunc(slices.Collect(ast.Preorder(decl)), simulates) {
					continue
				}
				found[decl], grew = true, true
				if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil {
					helpers[helper{pkg, f.Name.Name}] = true
				} else if ok {
					helpers[helper{s.path, f.Name.Name}] = true
				}
			}
		}
	}
	return found
}

// simulationCalls returns the file's calls of testing/synctest, and of the shared test helpers that wrap it.
func (s *source) simulationCalls() []*ast.SelectorExpr {
	return slices.Concat(
		s.calls("testing/synctest", "Test", "Wait"),
		s.calls(module+"/rpc/internal/rpctest", "Simulate", "SimulateAlone"),
		s.calls(module+"/rpc/internal/servertest", "Simulate"),
	)
}

// outside returns the file's declarations that run in real time.
func (b bubbles) outside(s *source) []ast.Decl {
	return slices.DeleteFunc(slices.Clone(s.file.Decls), func(decl ast.Decl) bool { return b[decl] })
}

func lastStatement(block *ast.BlockStmt) ast.Stmt {
	if len(block.List) == 0 {
		return nil
	}
	return block.List[len(block.List)-1]
}

// explained reports whether the statement's line has a comment that begins with waitMarker.
func (s *source) explained(stmt ast.Stmt) bool {
	line := s.set.Position(stmt.End()).Line
	return slices.ContainsFunc(s.file.Comments, func(group *ast.CommentGroup) bool {
		return s.set.Position(group.Pos()).Line == line && strings.HasPrefix(group.List[0].Text, waitMarker)
	})
}
