package clienttest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// programTest is a test file of a program that uses the SDK.
const programTest = `package program

import (
	"os"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

var server clienttest.Shared

func TestMain(m *testing.M) { os.Exit(server.Main(m)) }

func TestEnqueue(t *testing.T) {
	c, err := server.Connect(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Enqueue(t.Context(), client.Raw("hello", nil)); err != nil {
		t.Fatal(err)
	}
}
`

// TestInAnotherModule runs the tests of a program in its own module, whose go.sum lists only the program's dependencies.
func TestInAnotherModule(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	own, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	version := regexp.MustCompile(`(?m)^go .*$`).Find(own)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module example.com/program\n\n" + string(version) + "\n\nrequire github.com/rowlock/rowlock v0.0.0\n\n" +
			"replace github.com/rowlock/rowlock => " + root + "\n",
		"program_test.go": programTest,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	kept := t.TempDir()
	goCache, err := exec.CommandContext(t.Context(), "go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		// GOFLAGS and the build cache are inherited, so the server does not have to be compiled again.
		cmd.Env = append(os.Environ(), "ROWLOCK_BINARY=", "GOWORK=off",
			"GOCACHE="+strings.TrimSpace(string(goCache)), "XDG_CACHE_HOME="+kept)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
	}
	run("list", "-mod=mod", "-test", "-deps", ".") // fills in go.sum
	run("test", "-vet=off", "-count=1", ".")       // vet would analyze every dependency
	if runtime.GOOS != "linux" {                   // other systems ignore XDG_CACHE_HOME
		return
	}
	first := server(t, kept)
	run("test", "-vet=off", "-count=1", ".")
	if !os.SameFile(first, server(t, kept)) {
		t.Error("the second run has linked the server again")
	}
}

// server returns the only server binary below a directory.
func server(t *testing.T, below string) os.FileInfo {
	t.Helper()
	var found []os.FileInfo
	err := filepath.WalkDir(below, func(_ string, entry os.DirEntry, err error) error {
		if err == nil && entry.Name() == "rowlock" {
			info, err := entry.Info()
			found = append(found, info)
			return err
		}
		return err
	})
	if err != nil || len(found) != 1 {
		t.Fatalf("got %d cached servers (%v), want 1", len(found), err)
	}
	return found[0]
}
