package archtest

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"strings"
)

// platformEnv returns the environment in which the go command builds for a platform, such as "linux/arm".
func platformEnv(platform string) []string {
	system, arch, _ := strings.Cut(platform, "/")
	return append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch)
}

// Compile builds packages of the module in dir for a platform. With an empty build cache, that takes minutes.
func Compile(dir, platform string, patterns ...string) error {
	command := exec.Command("go", append([]string{"build"}, patterns...)...)
	command.Dir, command.Env = dir, platformEnv(platform)
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w: %s", err, out)
	}
	return nil
}

// TypeCheck returns the type errors that packages of the module in dir, and their dependencies, have on a platform. It finds what
// [Compile] finds in this module, such as a missing system call or a constant that overflows, in seconds, because it generates no code
// and skips the function bodies of other modules.
func TypeCheck(dir, platform string, patterns ...string) ([]string, error) {
	packages, err := list(dir, platformEnv(platform), append([]string{"-deps"}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var broken []string
	_, arch, _ := strings.Cut(platform, "/")
	set, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
	for i := range packages { // dependencies come first
		p := &packages[i]
		if checked[p.ImportPath] != nil {
			continue
		}
		var files []*ast.File
		for _, path := range p.files(false) {
			file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			files = append(files, file)
		}
		config := types.Config{
			Importer: checkedImporter{checked, p.ImportMap}, Sizes: types.SizesFor("gc", arch), IgnoreFuncBodies: p.Module == nil || !p.Module.Main,
			Error: func(err error) { broken = append(broken, err.Error()) },
		}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, set, files, nil) // config.Error has received the errors
	}
	return broken, nil
}

// checkedImporter resolves the imports of one package to packages that have been checked.
type checkedImporter struct {
	checked  map[string]*types.Package
	vendored map[string]string
}

func (i checkedImporter) Import(path string) (*types.Package, error) {
	if p := i.checked[cmp.Or(i.vendored[path], path)]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("go list did not report %s", path)
}
