package archtest

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// A text is checked as a template, in which each value that is inserted at run time has the form
// ‹expression›.
var (
	// suggested matches a command, or flags to add to one, up to the punctuation that ends it.
	suggested = regexp.MustCompile(`(?:\b(?:rowlock|chmod|chown|kubectl|helm|systemctl) [a-z0-9-]|(?:^|command with|as in|\bset|\w:) --[a-z])` +
		`(?: '[^']*'|‹[^›]*›|[^‹'(),.:;#\n]|[,.:][^ ‹]|:‹[^›]*›)*`)
	inserted = regexp.MustCompile(`‹([^›]*)›`)
	verb     = regexp.MustCompile(`%[-+#0-9.]*(?:\[(\d+)\])?([a-zA-Z%])`)
	// safe matches a quoted value, a variable whose name says that it is fit for a shell, and the IDs
	// of tasks, batches, workflows and operations, which the servers generate.
	safe = regexp.MustCompile(`^(advice\.)?ShellWord\(|^advice\.Identifier\(|^shell[A-Z]\w*$|(^id|\.(Task|Workflow|Batch)?ID|\.Get(Task|Workflow|Batch)?Id\(\))(\.String\(\))?$`)
	// ownSyntax matches the variables that hold a subcommand or its usage line.
	ownSyntax = regexp.MustCompile(`^(op|req\.Op|usage|cmd\.Use)$`)
)

// Suggestions checks that each value in a command that a message suggests is quoted with
// advice.ShellWord, so that pasting the command cannot run anything else.
func Suggestions(packages []Package) ([]string, error) {
	var broken []string
	for i := range packages {
		p := &packages[i]
		rel, _ := p.rel(p.ImportPath)
		if c := component(rel); c == "test" || c == "bench" || c == "examples" {
			continue
		}
		var sources []source
		texts := templates{}
		for _, name := range p.GoFiles {
			s, err := parse(filepath.Join(p.Dir, name))
			if err != nil {
				return nil, err
			}
			sources = append(sources, s)
			texts.addConstants(s.file)
		}
		for _, s := range sources {
			ast.Inspect(s.file, func(node ast.Node) bool {
				for _, value := range unquotedValues(texts.ofNode(node)) {
					broken = append(broken, fmt.Sprintf("%s: a suggested command has %s without advice.ShellWord", s.at(node), value))
				}
				return true
			})
		}
	}
	return broken, nil
}

func unquotedValues(template string) (values []string) {
	for _, command := range suggested.FindAllString(template, -1) {
		for _, match := range inserted.FindAllStringSubmatch(command, -1) {
			if !safe.MatchString(match[1]) && !ownSyntax.MatchString(match[1]) {
				values = append(values, match[1])
			}
		}
	}
	return values
}

// templates converts expressions to templates. It has the constants of one package.
type templates map[string]ast.Expr

func (t templates) addConstants(file *ast.File) {
	ast.Inspect(file, func(node ast.Node) bool {
		if decl, ok := node.(*ast.GenDecl); ok && decl.Tok == token.CONST {
			for _, spec := range decl.Specs {
				if value, ok := spec.(*ast.ValueSpec); ok && len(value.Values) == 1 {
					t[value.Names[0].Name] = value.Values[0]
				}
			}
		}
		return true
	})
}

// ofNode returns the template of a concatenation or of a call with a format, and otherwise "".
func (t templates) ofNode(node ast.Node) string {
	switch n := node.(type) {
	case *ast.BinaryExpr:
		return t.of(n)
	case *ast.CallExpr:
		for i, arg := range n.Args {
			if format := t.of(arg); verb.MatchString(format) {
				return t.fill(format, n.Args[i+1:])
			}
		}
	}
	return ""
}

func (t templates) of(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return t.of(e.X) + t.of(e.Y)
		}
	case *ast.Ident:
		if value, ok := t[e.Name]; ok {
			return t.of(value)
		}
	}
	return "‹" + strings.ReplaceAll(types.ExprString(e), "%", "") + "›"
}

// fill replaces the verbs of a format with its arguments. Numbers need no quotes.
func (t templates) fill(format string, args []ast.Expr) string {
	next := 0
	return verb.ReplaceAllStringFunc(format, func(text string) string {
		match := verb.FindStringSubmatch(text)
		if match[2] == "%" {
			return "%"
		}
		if index, err := strconv.Atoi(match[1]); err == nil {
			next = index - 1
		}
		next++
		if next > len(args) || strings.Contains("dfg", match[2]) {
			return "0"
		}
		return t.of(args[next-1])
	})
}
