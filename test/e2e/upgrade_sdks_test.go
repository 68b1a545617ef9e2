//go:build system

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// releasedApp is a program of testdata/released_sdks, with the SDK of the last release. Its nth task has the result 2n, and it prints one
// result a line.
type releasedApp struct {
	queue   string
	program string
	options process.Options
	process *process.Process
}

// runIn runs a command that prepares a test.
func runIn(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}

// copyApps copies the programs into a directory of the release's source, and returns that directory.
func copyApps(t *testing.T, source, parent string) string {
	t.Helper()
	dir := filepath.Join(source, parent, "app")
	if err := os.CopyFS(dir, os.DirFS("testdata/released_sdks")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func releasedGoApp(t *testing.T, source string) *releasedApp {
	dir := copyApps(t, source, "")
	runIn(t, dir, "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-ldflags=-w", "-o", "app")
	return &releasedApp{queue: "go", program: filepath.Join(dir, "app")}
}

func releasedPythonApp(t *testing.T, source string) *releasedApp {
	runIn(t, ".", "../../.ci/sdk-setup", "../../.bin")
	options := process.Options{
		Args: []string{filepath.Join(copyApps(t, source, "sdk"), "app.py")},
		Env:  []string{"PYTHONPATH=" + filepath.Join(source, "sdk", "python")},
	}
	return &releasedApp{queue: "python", program: "../../.bin/python/bin/python", options: options}
}

func releasedTypeScriptApp(t *testing.T, source string) *releasedApp {
	runIn(t, source, ".ci/sdk-setup")
	options := process.Options{Args: []string{filepath.Join(copyApps(t, source, "sdk/typescript"), "app.mjs")}}
	return &releasedApp{queue: "typescript", program: "node", options: options}
}

// start runs the program. The Go SDK connects to the API addresses, and the others to the HTTP addresses.
func (a *releasedApp) start(c *testCluster) {
	c.t.Helper()
	var http []string
	for _, m := range c.Members[:3] {
		http = append(http, "http://"+m.HTTP)
	}
	a.options.Env = append(a.options.Env, "ROWLOCK_ADDR="+strings.Join(c.Addrs()[:3], ","), "ROWLOCK_URL="+strings.Join(http, ","))

	var err error
	if a.process, err = process.Start(a.program, a.options); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { kill(c.t, a.process) })
}

// resultLine tells the results from the lines that an SDK logs.
var resultLine = regexp.MustCompile(`(?m)^\d+$`)

func (a *releasedApp) results() []string {
	return resultLine.FindAllString(a.process.Stdout.String(), -1)
}

// awaitProgress waits for three more results, so that at least one task has been enqueued, run and awaited from now on.
func (a *releasedApp) awaitProgress(t *testing.T) {
	t.Helper()
	want := len(a.results()) + 3
	cluster.Eventually(t, "progress of "+a.queue, func(context.Context) (bool, error) {
		select {
		case <-a.process.Exited():
			t.Fatalf("the %s program has exited:\n%s", a.queue, a.process.Stderr)
		default:
		}
		return len(a.results()) >= want, fmt.Errorf("it has logged:\n%s", a.process.Stderr)
	})
}

// check stops the program. Each of its calls must have created one task, whose result is right.
func (a *releasedApp) check(t *testing.T, api *client.Client) {
	t.Helper()
	kill(t, a.process)
	results := a.results()
	for i, got := range results {
		if want := fmt.Sprint(2 * (i + 1)); got != want {
			t.Fatalf("result %d of %s: got %s, want %s", i+1, a.queue, got, want)
		}
	}
	completed := 0
	for _, err := range api.List(limited(t), client.Query{Queue: a.queue, States: []client.State{client.Completed}, PageSize: 1000}) {
		if err != nil {
			t.Fatal(err)
		}
		completed++
	}
	if unseen := completed - len(results); unseen != 0 && unseen != 1 { // the last may have completed after the kill
		t.Errorf("%s has %d completed tasks for %d results", a.queue, completed, len(results))
	}
}
