package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/test/suite"
)

// TestMain lets the scripts run this test binary as rowlock.
func TestMain(m *testing.M) {
	testscript.Main(program{m}, map[string]func(){"rowlock": main})
}

type program struct{ *testing.M }

// Run makes the scripts run the binary that ROWLOCK_BINARY names, if that is set in a short run, instead of the test binary. Without the
// race detector, their commands take a third of the time. The servers still run in this process.
func (p program) Run() int {
	flag.Parse()
	if prebuilt := os.Getenv("ROWLOCK_BINARY"); prebuilt != "" && !suite.Long() {
		path, err := exec.LookPath("rowlock")
		if err == nil {
			err = errors.Join(os.Remove(path), os.Symlink(prebuilt, path))
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return p.M.Run()
}

// TestOffline runs the transcripts that need no server.
func TestOffline(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/offline", Cmds: scriptCommands, RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			// The developer may be running a server on the default ports, so the scripts neither listen on them nor connect to them.
			env.Vars = append(env.Vars, endAtOnce, "ROWLOCK_ADDR=127.0.0.1:1",
				"ROWLOCK_API_ADDR=127.0.0.1:0", "ROWLOCK_RAFT_ADDR=127.0.0.1:0", "ROWLOCK_HTTP_ADDR=127.0.0.1:0")
			return nil
		},
	})
}

// endAtOnce disables the race detector's one-second delay at the exit of each command.
const endAtOnce = "GORACE=atexit_sleep_ms=0"

// TestServer runs each transcript against its own in-process dev server.
func TestServer(t *testing.T) {
	suite.System(t)
	testscript.Run(t, testscript.Params{
		Dir: "testdata/server", Cmds: scriptCommands, RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			server, err := boot("dev", "--data-dir", env.Getenv("WORK")+"/data")
			if err != nil {
				return err
			}
			env.Vars = append(env.Vars, endAtOnce)
			env.Setenv("ROWLOCK_ADDR", server.API)
			env.Setenv("HTTP_ADDR", server.HTTP)
			examples, err := filepath.Abs("../../examples/workflows")
			if err != nil {
				return err
			}
			env.Setenv("EXAMPLES", examples)
			env.Defer(func() {
				if code := server.stop(); code != cli.ExitDone {
					t.Errorf("the server's exit code is %d:\n%s", code, server.log.String())
				}
			})
			return nil
		},
	})
}

// booted is a server that runs in this process.
type booted struct {
	API, HTTP, Raft string

	cancel   context.CancelFunc
	code     chan int
	followed chan struct{}
	log      strings.Builder // safe to read after followed is closed
}

// boot starts a server with Main and waits until it is ready.
func boot(args ...string) (*booted, error) { return bootUntil("ready", args...) }

// bootUntil starts a server with Main and waits until it logs message. Listen addresses that are not in args use free ports.
func bootUntil(message string, args ...string) (*booted, error) {
	return launch(message, slices.Concat(args[:1], []string{"--api-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"}, args[1:]))
}

// launch runs Main in the background and waits until it logs message.
func launch(message string, args []string) (*booted, error) {
	ctx, cancel := context.WithCancel(context.Background())
	b := &booted{cancel: cancel, code: make(chan int, 1), followed: make(chan struct{})}
	log, stderr := io.Pipe()
	go func() {
		code := Main(ctx, args, strings.NewReader(""), io.Discard, stderr, nil)
		stderr.Close()
		b.code <- code
	}()
	ready := make(chan struct{})
	go b.follow(log, message, ready)
	select {
	case <-ready:
		return b, nil
	case <-b.followed:
		return nil, errors.New("the server exited before it was ready: " + b.log.String())
	case <-time.After(time.Minute):
		cancel()
		<-b.followed
		return nil, errors.New("the server isn't ready after a minute: " + b.log.String())
	}
}

func (b *booted) follow(log io.Reader, message string, ready chan<- struct{}) {
	defer close(b.followed)
	lines := bufio.NewScanner(log)
	for lines.Scan() {
		b.log.WriteString(lines.Text() + "\n")
		var line struct{ Msg, API, HTTP, Raft string }
		if json.Unmarshal(lines.Bytes(), &line) == nil && line.Msg == message && ready != nil {
			b.API, b.HTTP, b.Raft = line.API, line.HTTP, line.Raft
			close(ready)
			ready = nil
		}
	}
}

// stop shuts the server down gracefully and returns its exit code.
func (b *booted) stop() int {
	b.cancel()
	code := <-b.code
	<-b.followed
	return code
}

// scriptCommands are the custom testscript commands of the transcripts.
var scriptCommands = map[string]func(ts *testscript.TestScript, neg bool, args []string){
	"code":    codeCommand,
	"capture": captureCommand,
	"await":   awaitCommand,
	"oneline": oneLineCommand,
	"metrics": metricsCommand,
}

// metricsCommand implements 'metrics', which prints the server's metrics.
func metricsCommand(ts *testscript.TestScript, _ bool, _ []string) {
	response, err := http.Get("http://" + ts.Getenv("HTTP_ADDR") + "/metrics")
	ts.Check(err)
	defer response.Body.Close()
	_, err = io.Copy(ts.Stdout(), response.Body)
	ts.Check(err)
}

// codeCommand implements 'code N program args…', which runs a program that must exit with code N.
func codeCommand(ts *testscript.TestScript, _ bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d; stderr: %s", got, want, ts.ReadFile("stderr"))
	}
}

// captureCommand implements 'capture NAME', which stores the last program's stdout in a variable.
func captureCommand(ts *testscript.TestScript, _ bool, args []string) {
	ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
}

// awaitCommand implements 'await REGEXP program args…', which runs a program repeatedly until its output matches. Only the last run is
// logged.
func awaitCommand(ts *testscript.TestScript, _ bool, args []string) {
	want, err := regexp.Compile(args[0])
	ts.Check(err)
	path, err := exec.LookPath(args[1])
	ts.Check(err)
	var out []byte
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(20 * time.Millisecond) {
		cmd := exec.Command(path, args[2:]...)
		cmd.Args[0] = "rowlock"
		cmd.Dir = ts.MkAbs(".")
		cmd.Env = []string{"PATH=" + ts.Getenv("PATH"), "ROWLOCK_ADDR=" + ts.Getenv("ROWLOCK_ADDR"), endAtOnce}
		out, _ = cmd.CombinedOutput() // A failed run is retried like any mismatch.
		if want.Match(out) && ts.Exec(args[1], args[2:]...) == nil && want.MatchString(ts.ReadFile("stdout")) {
			return
		}
	}
	ts.Fatalf("no match for %s in: %s", args[0], out)
}

// oneLineCommand implements 'oneline REGEXP'. It checks that stdout is empty, and that stderr is one matching line that starts with
// "rowlock: ".
func oneLineCommand(ts *testscript.TestScript, _ bool, args []string) {
	stderr := ts.ReadFile("stderr")
	if strings.Count(stderr, "\n") != 1 || !strings.HasPrefix(stderr, "rowlock: ") || !regexp.MustCompile(args[0]).MatchString(stderr) {
		ts.Fatalf("want one line that matches %s, got: %s", args[0], stderr)
	}
	if stdout := ts.ReadFile("stdout"); stdout != "" {
		ts.Fatalf("want nothing on stdout, got: %s", stdout)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
