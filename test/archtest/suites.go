package archtest

import (
	"go/ast"
	"slices"
	"strings"
)

const module = "github.com/rowlock/rowlock"

// longByDefault reports the uses of testing.Short, with which a plain `go test` would run a test's long variant.
func (s *source) longByDefault() []string {
	var broken []string
	for _, call := range s.calls("testing", "Short") {
		broken = append(broken, s.at(call)+": long variants are opt-in: use suite.Long")
	}
	return broken
}

// unmarkedSystemTests reports the functions that would mount a file system or build a release in a plain `go test`.
func (s *source) unmarkedSystemTests() []string {
	if s.hasSystemTag() {
		return nil
	}
	mounts := s.calls(module+"/store/disk/disktest", "New", "Small")
	builds := s.calls(module+"/internal/test/process", "BuildReleased")
	needs := slices.Concat(mounts, builds)
	marks := s.calls(module+"/internal/test/suite", "System")

	var broken []string
	for _, decl := range s.file.Decls {
		inside := func(call *ast.SelectorExpr) bool {
			return decl.Pos() <= call.Pos() && call.End() <= decl.End()
		}
		if slices.ContainsFunc(needs, inside) && !slices.ContainsFunc(marks, inside) {
			broken = append(broken, s.at(decl)+": a system test must call suite.System")
		}
	}
	return broken
}

func (s *source) hasSystemTag() bool {
	comments := s.file.Comments
	return len(comments) > 0 && strings.HasPrefix(comments[0].List[0].Text, "//go:build system")
}
