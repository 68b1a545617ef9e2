package archtest

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
)

// typed is a package without its tests, with the types of its expressions.
type typed struct {
	set   *token.FileSet
	files []*ast.File
	pkg   *types.Package
	info  *types.Info
}

// typeCheck reads a package from its source, and its imports from the build cache.
func typeCheck(p *Package) (*typed, error) {
	t := &typed{
		set:  token.NewFileSet(),
		info: &types.Info{Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}},
	}
	for _, path := range p.files(false) {
		file, err := parser.ParseFile(t.set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		t.files = append(t.files, file)
	}

	imports, err := list(p.Dir, append(os.Environ(), "GOWORK=off"), append([]string{"-export"}, p.Imports...)...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for _, imported := range imports {
		exports[imported.ImportPath] = imported.Export
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }

	config := types.Config{Importer: importer.ForCompiler(t.set, "gc", open)}
	if t.pkg, err = config.Check(p.ImportPath, t.set, t.files, t.info); err != nil {
		return nil, fmt.Errorf("check the types of %s: %w", p.ImportPath, err)
	}
	return t, nil
}

// fileAt returns the name of the file that has a position, without its directory.
func (t *typed) fileAt(pos token.Pos) string { return filepath.Base(t.set.Position(pos).Filename) }

// used returns the object that an identifier refers to, or nil. For an instance of a generic function
// or type, that is the declared object.
func (t *typed) used(name *ast.Ident) types.Object {
	switch object := t.info.Uses[name].(type) {
	case *types.Func:
		return object.Origin()
	case *types.Var:
		return object.Origin()
	default:
		return object
	}
}

// receiverOf returns the type of which an object is a method, or nil.
func receiverOf(object types.Object) types.Type {
	function, ok := object.(*types.Func)
	if !ok || function.Signature().Recv() == nil {
		return nil
	}
	receiver := function.Signature().Recv().Type()
	if pointer, ok := receiver.(*types.Pointer); ok {
		return pointer.Elem()
	}
	return receiver
}

// receiverName returns the name of the type of which an object is a method, or "".
func receiverName(object types.Object) string {
	if named, ok := receiverOf(object).(*types.Named); ok {
		return named.Obj().Name()
	}
	return ""
}

// qualifiedName returns the name of an object, preceded by that of its receiver.
func qualifiedName(object types.Object) string {
	if receiver := receiverName(object); receiver != "" {
		return receiver + "." + object.Name()
	}
	return object.Name()
}
