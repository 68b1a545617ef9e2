package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// checker type-checks single packages of a tree against the compiled export data of the others.
type checker struct {
	tree     string
	files    *token.FileSet
	imported types.Importer
	packages map[string]listed // by directory
}

// listed holds fields of the output of `go list`.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

func newChecker(ctx context.Context, tree string) (*checker, error) {
	list := exec.CommandContext(ctx, "go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles", "./...")
	list.Dir, list.Stderr = tree, os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	c := &checker{tree: tree, files: token.NewFileSet(), packages: map[string]listed{}}
	exports := map[string]string{}
	for in := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := in.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fmt.Errorf("list the packages: %w", err)
		}
		exports[p.ImportPath], c.packages[p.Dir] = p.Export, p
	}
	c.imported = importer.ForCompiler(c.files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	return c, nil
}

// check returns the first error of the packages that a mutant changes.
func (c *checker) check(hunks []hunk) error {
	done := map[string]bool{}
	for _, h := range hunks {
		dir := filepath.Join(c.tree, filepath.Dir(h.file))
		p, known := c.packages[dir]
		if !known || done[dir] {
			continue
		}
		done[dir] = true
		var parsed []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(c.files, filepath.Join(dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			parsed = append(parsed, f)
		}
		if _, err := (&types.Config{Importer: c.imported}).Check(p.ImportPath, c.files, parsed, nil); err != nil {
			return err
		}
	}
	return nil
}

// buildAll applies each mutant to the tree and reports the mutants that don't apply or build. It runs no tests.
func buildAll(ctx context.Context, out io.Writer, tree string, mutants []mutant) error {
	c, err := newChecker(ctx, tree)
	if err != nil {
		return err
	}
	bad := 0
	for _, f := range mutants {
		patch, err := os.ReadFile(f.path)
		if err != nil {
			return err
		}
		v := unfit
		restore, err := applyIn(ctx, tree, f)
		if err == nil {
			v = unbuilt
			err = c.check(readHunks(string(patch)))
			if back := restore(); back != nil {
				return back
			}
		}
		if err != nil {
			bad++
			fmt.Fprintf(out, "%-21s %-40s %v\n", v, f.name, err)
		}
	}
	fmt.Fprintf(out, "%d of %d mutants apply and build\n", len(mutants)-bad, len(mutants))
	if bad > 0 {
		return fmt.Errorf("%d mutants don't apply or build", bad)
	}
	return nil
}
