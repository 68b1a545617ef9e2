// Licences prints the licences of everything that the rowlock binary includes, on any supported
// platform.
package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// preface tells where the source code is available, as some licences require.
const preface = `The program rowlock contains the standard library of Go and the modules below, none of them changed. Their licences follow.

The source code of each module is at the address that is its name, under the tag that is its version. This fetches it too:
  go mod download NAME@VERSION

The program also contains the IANA Time Zone Database, which is in the public domain.
`

// platforms lists the operating systems in .goreleaser.yaml. The set of included modules does not
// depend on the architecture.
var platforms = []string{"linux", "darwin"}

// licence matches the names of licence and notice files.
var licence = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents|copyright|authors)([-._].*)?$`)

// module is a module that the program includes.
type module struct {
	name, dir string
	packages  []string // the directories of the included packages
}

func main() {
	text, err := licences(context.Background(), "github.com/rowlock/rowlock/cmd/rowlock")
	if err == nil {
		_, err = os.Stdout.Write(text)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "licences:", err)
		os.Exit(1)
	}
}

// licences returns the licences of everything that a program includes.
func licences(ctx context.Context, program string) ([]byte, error) {
	modules := map[string]*module{}
	for _, system := range platforms {
		out, err := runGo(ctx, system, "list", "-deps", "-f",
			"{{if and .Module (not .Standard)}}{{if not .Module.Main}}{{.Module.Path}} {{.Module.Version}}\t{{.Module.Dir}}\t{{.Dir}}\t{{if .Module.Replace}}replaced{{end}}{{end}}{{end}}", program)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(out) {
			fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
			if len(fields) != 4 {
				continue // a package of the main module or the standard library
			}
			if fields[3] != "" {
				return nil, fmt.Errorf("%s is replaced in go.mod: its licence may ask to say how it differs", fields[0])
			}
			m := modules[fields[0]]
			if m == nil {
				m = &module{name: fields[0], dir: fields[1]}
				modules[fields[0]] = m
			}
			m.packages = append(m.packages, fields[2])
		}
	}
	root, err := runGo(ctx, platforms[0], "env", "GOROOT", "GOVERSION")
	if err != nil {
		return nil, err
	}
	goroot, version, _ := strings.Cut(strings.TrimSpace(root), "\n")
	list := []*module{{name: "Go " + strings.TrimPrefix(version, "go"), dir: goroot}}
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		list = append(list, modules[name])
	}
	text := bytes.NewBufferString(preface)
	for _, m := range list {
		if err := m.write(text); err != nil {
			return nil, err
		}
	}
	if err := writeDashboard(ctx, text); err != nil {
		return nil, err
	}
	return text.Bytes(), nil
}

// writeDashboard adds the licences of the npm packages in the embedded dashboard, which its build
// has collected.
func writeDashboard(ctx context.Context, text *bytes.Buffer) error {
	dir, err := runGo(ctx, platforms[0], "list", "-f", "{{.Dir}}", "github.com/rowlock/rowlock/web")
	if err != nil {
		return err
	}
	content, err := os.ReadFile(filepath.Join(strings.TrimSpace(dir), "dist", "dashboard", "licenses.md"))
	if err != nil {
		return err
	}
	fmt.Fprintf(text, "\n%s\nThe dashboard's npm packages\n\n%s\n", strings.Repeat("=", 80), bytes.TrimSpace(content))
	return nil
}

// runGo runs the go command with GOOS set to system, and returns its output.
func runGo(ctx context.Context, system string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0", "GOFLAGS=")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, stderr.String())
	}
	return string(out), nil
}

// write appends the licence files in the module's root, in its included packages, and in the
// directories between them.
func (m *module) write(text *bytes.Buffer) error {
	places := map[string]bool{m.dir: true}
	for _, dir := range m.packages {
		for ; len(dir) > len(m.dir); dir = filepath.Dir(dir) {
			places[dir] = true
		}
	}
	found := false
	for _, dir := range slices.Sorted(maps.Keys(places)) {
		files, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, f := range files {
			if f.IsDir() || filepath.Ext(f.Name()) == ".go" || !licence.MatchString(f.Name()) {
				continue
			}
			content, err := os.ReadFile(filepath.Join(dir, f.Name()))
			if err != nil {
				return err
			}
			path, err := filepath.Rel(m.dir, filepath.Join(dir, f.Name()))
			if err != nil {
				return err
			}
			found = true
			fmt.Fprintf(text, "\n%s\n%s: %s\n\n%s\n", strings.Repeat("=", 80), m.name, filepath.ToSlash(path), bytes.TrimSpace(content))
		}
	}
	if !found {
		return fmt.Errorf("%s (%s) has no licence that could be passed on", m.name, m.dir)
	}
	return nil
}
