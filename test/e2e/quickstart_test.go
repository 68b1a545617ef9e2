//go:build system

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

var (
	// quickStart matches the README's quick start commands.
	quickStart = regexp.MustCompile("(?s)```sh\n(rowlock dev\n.*?)```")
	// quickProgram matches the README's Go program.
	quickProgram = regexp.MustCompile("(?s)```go\n(package main\n.*?)```")
	// goVersion matches the Go version in go.mod.
	goVersion = regexp.MustCompile(`(?m)^go (\S+)$`)
)

// TestQuickStart runs the README's quick start and its Go program.
func TestQuickStart(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join("..", "..", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	match, program := quickStart.FindSubmatch(readme), quickProgram.FindSubmatch(readme)
	if match == nil || program == nil {
		t.Fatal("the README has no quick start, or no program")
	}
	lines := strings.Split(strings.TrimSpace(string(match[1])), "\n")
	if len(lines) != 3 {
		t.Fatalf("the quick start has %d lines, want 3", len(lines))
	}
	for i := range lines {
		lines[i] = "exec " + strings.Replace(lines[i], "rowlock", binary, 1)
	}
	n, err := process.StartNode(limited(t), "/bin/sh", nil, "-c", lines[0]+` "$@"`, "sh")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, n.Process) })
	env := []string{"ROWLOCK_ADDR=" + n.API}
	worker, err := process.Start("/bin/sh", process.Options{Args: []string{"-c", lines[1]}, Env: env})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, worker) })
	code, stdout, stderr, err := process.Run(limited(t), "/bin/sh", process.Options{Args: []string{"-c", lines[2]}, Env: env})
	if err != nil || code != 0 || !strings.Contains(stdout, "ADA") {
		t.Errorf("exit code %d, error %v, stdout %q, stderr %q", code, err, stdout, stderr)
	}

	compiled := compile(t, string(program[1]))
	code, stdout, stderr, err = process.Run(limited(t), compiled, process.Options{Dir: t.TempDir()})
	if err != nil || code != 0 || stdout != "sent to ada@example.com\n" {
		t.Errorf("the program: exit code %d, error %v, stdout %q, stderr %q", code, err, stdout, stderr)
	}
	stop(t, worker)
	stop(t, n.Process)
}

// compile builds a program as a package of this module, so that it uses the working tree's source.
func compile(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	file, overlay, program := filepath.Join(dir, "main.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "program")
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join("readme", "main.go"): file}})
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string]string{file: source, overlay: string(list)} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	code, stdout, stderr, err := process.Run(t.Context(), "go", process.Options{
		Env:  []string{"CGO_ENABLED=0"}, // shares the build cache with the binary under test
		Args: []string{"build", "-trimpath", "-overlay", overlay, "-o", program, "github.com/rowlock/rowlock/test/e2e/readme"},
	})
	if err != nil || code != 0 {
		t.Fatalf("the README's program doesn't compile: exit code %d, error %v\n%s%s", code, err, stdout, stderr)
	}
	return program
}

// TestGoVersion checks that the README names the Go version that go.mod requires.
func TestGoVersion(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join("..", "..", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	module, err := os.ReadFile(filepath.Join("..", "..", "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	if version := goVersion.FindSubmatch(module); version == nil || !strings.Contains(string(readme), "Go "+strings.TrimSuffix(string(version[1]), ".0")+" or later") {
		t.Errorf("the README doesn't say Go %s or later", version)
	}
}
