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
//   - in a function that uses testing/synctest, where time is simulated;
//   - as the post statement or last statement of a for loop, which polls or paces;
//   - with a comment on the same line that begins with waitMarker.
//
// A function that does nothing but sleep is always reported, because it would hide its callers from this check.
func (s *source) fixedWaits() []string {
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
	for _, decl := range s.outsideBubbles() {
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
func (s *source) shortTimeouts() (broken []string) {
	for _, decl := range s.outsideBubbles() {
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

// outsideBubbles returns the declarations that use testing/synctest neither directly nor through a function of the same file.
func (s *source) outsideBubbles() []ast.Decl {
	calls := s.calls("testing/synctest", "Test", "Wait")
	helpers := map[string]bool{}
	for _, decl := range s.file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if ok && slices.ContainsFunc(calls, func(call *ast.SelectorExpr) bool { return f.Pos() <= call.Pos() && call.End() <= f.End() }) {
			helpers[f.Name.Name] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(s.file.Decls), func(decl ast.Decl) bool {
		for node := range ast.Preorder(decl) {
			if name, ok := node.(*ast.Ident); ok && helpers[name.Name] {
				return true
			}
		}
		return false
	})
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
