package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// textMarker begins the comment that explains why only the text of a message is available.
const textMarker = "// matches text: "

var (
	// messageText matches an expression for the text of an error or a status.
	messageText = regexp.MustCompile(`\.(Error\(\)|Message(\(\))?|Get(Message|Problem|Degraded)\(\))$`)
	// fixedText matches a string literal that is not empty, or the text of a sentinel error.
	fixedText = regexp.MustCompile(`^"[^"]|\b[Ee]rr[A-Z]\w*\.Error\(\)$`)
	// textSearch matches a function of package strings or regexp that searches a text.
	textSearch = regexp.MustCompile(`^strings\.(Contains|Has(Prefix|Suffix)|Cut(Prefix|Suffix)?|Index)$|\.(MatchString|Find\w*String\w*)$`)
)

// Messages checks that no code recognizes an error by its text, because the wording may change. Where
// there is no field or type, as in the errors of a library, a comment that begins with textMarker says
// so, on the same line or the line before. The check does not follow a text through variables.
func Messages(packages []Package) ([]string, error) {
	var broken []string
	for i := range packages {
		p := &packages[i]
		rel, _ := p.rel(p.ImportPath)
		isTestTool := component(rel) == "test" || strings.HasPrefix(rel, "internal/test/") || strings.HasSuffix(rel, "test")
		if isTestTool || component(rel) == "bench" {
			continue
		}
		for _, name := range p.GoFiles {
			s, err := parse(filepath.Join(p.Dir, name))
			if err != nil {
				return nil, err
			}
			for node := range ast.Preorder(s.file) {
				if matchesText(node) && !s.excusesText(node) {
					broken = append(broken, s.at(node)+": a message is recognized by its text: give it a field or a type, or add `"+textMarker+"reason`")
				}
			}
		}
	}
	return broken, nil
}

// matchesText reports whether a node searches or compares the text of a message.
func matchesText(node ast.Node) bool {
	isMessage := func(e ast.Expr) bool { return messageText.MatchString(types.ExprString(e)) }
	isFixed := func(e ast.Expr) bool { return fixedText.MatchString(types.ExprString(e)) }
	switch n := node.(type) {
	case *ast.CallExpr:
		return textSearch.MatchString(types.ExprString(n.Fun)) && slices.ContainsFunc(n.Args, isMessage)
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && isMessage(n.X) && isFixed(n.Y)
	}
	return false
}

// excusesText reports whether a comment that begins with textMarker is on the node's line, or ends on
// the line before.
func (s *source) excusesText(node ast.Node) bool {
	line := s.set.Position(node.Pos()).Line
	return slices.ContainsFunc(s.file.Comments, func(group *ast.CommentGroup) bool {
		end := s.set.Position(group.End()).Line
		return (end == line || end == line-1) && strings.HasPrefix(group.List[0].Text, textMarker)
	})
}
