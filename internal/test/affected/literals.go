package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"strconv"
	"strings"
)

// testPaths holds what the string literals of a package's tests name outside its directory, as patterns for [matches].
// A literal that only looks like a path selects too much, which is harmless.
type testPaths struct {
	files    []string // from "../docs/limits.md" or filepath.Join("..", "docs", "limits.md")
	programs []string // from "./examples/go/embedded", which go build resolves against the module's root
}

// scan adds the paths in a test file of the package in dir. Of a file with syntax errors, it scans what can be parsed.
func (p *testPaths) scan(dir, filename string) error {
	file, err := parser.ParseFile(token.NewFileSet(), filename, nil, parser.SkipObjectResolution)
	if file == nil {
		return err
	}
	ast.Inspect(file, func(node ast.Node) bool {
		text, ok := constantPath(node)
		if ok {
			p.add(dir, text)
		}
		return !ok
	})
	return nil
}

func (p *testPaths) add(dir, text string) {
	switch {
	case text == ".." || strings.HasPrefix(text, "../"):
		p.files = append(p.files, path.Join(dir, text))
	case strings.HasPrefix(text, "./"):
		p.programs = append(p.programs, path.Clean(text))
	}
}

// constantPath returns the value of a string literal. For a call of filepath.Join that begins with "..", it joins the leading literals.
func constantPath(node ast.Node) (string, bool) {
	call, ok := node.(*ast.CallExpr)
	if !ok || types.ExprString(call.Fun) != "filepath.Join" {
		return stringLiteral(node)
	}
	var elements []string
	for _, argument := range call.Args {
		element, ok := stringLiteral(argument)
		if !ok {
			break
		}
		elements = append(elements, element)
	}
	joined := path.Join(elements...)
	return joined, strings.HasPrefix(joined, "..")
}

func stringLiteral(node ast.Node) (string, bool) {
	literal, ok := node.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(literal.Value)
	return text, err == nil
}
