//go:build system

package release

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var readmeProgram = regexp.MustCompile("(?s)```go\n(package main\n.*?)```")

// TestInstall runs the documented commands that install the binary and use the Go SDK, in a copy of the source without .git.
func TestInstall(t *testing.T) {
	t.Parallel()
	source := copySource(t)
	// go install writes to a temporary GOPATH. The caches stay shared, so that the builds only link.
	env := append(os.Environ(), "GOPATH="+t.TempDir(), "GOBIN=", "GOMODCACHE="+goEnv(t, "GOMODCACHE"), "GOFLAGS="+goEnv(t, "GOFLAGS")+" -trimpath",
		"CGO_ENABLED=0", "GOWORK=off", "GONOSUMDB=*", "MAKEFLAGS=")
	shell := func(commands string) string {
		t.Helper()
		command := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", commands)
		command.Dir, command.Env = source, env
		out, err := command.CombinedOutput()
		if err != nil {
			t.Fatalf("%s\n%v\n%s", commands, err, out)
		}
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		return lines[len(lines)-1]
	}

	for _, commands := range installCommands(t, "binary") {
		if got, want := shell(commands+"rowlock --version"), "rowlock "+sourceVersion(t)+","; !strings.HasPrefix(got, want) {
			t.Errorf("%s\ngot %q, want the prefix %q", commands, got, want)
		}
	}

	program := readmeProgram.FindStringSubmatch(read(t, "README.md"))
	if program == nil {
		t.Fatal("the README has no Go program")
	}
	for _, commands := range installCommands(t, "go") {
		project := filepath.Join(source, "..", "hello")
		if err := os.RemoveAll(project); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(project, "main.go"), []byte(program[1]))
		shell("(" + commands + ") >output")
		if got, want := shell("cat output"), "sent to ada@example.com"; got != want {
			t.Errorf("%s\ngot %q, want %q", commands, got, want)
		}
	}
}

// copySource copies the files that git tracks, with their uncommitted changes.
func copySource(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "source")
	for _, path := range trackedFiles(t, ".", ":!*/testdata/*") {
		content, err := os.ReadFile(filepath.Join(root, path))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, path), content)
	}
	return dir
}

func write(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func goEnv(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "env", name).Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}
