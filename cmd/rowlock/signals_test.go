package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// spawned is a rowlock server or worker that runs in a child process.
type spawned struct {
	*exec.Cmd
	stderr    io.ReadCloser
	api, http string
}

// startProcess runs a command in a child process.
func startProcess(t *testing.T, args ...string) *spawned {
	t.Helper()
	path, err := exec.LookPath("rowlock")
	if err != nil {
		t.Fatal(err)
	}
	s := &spawned{Cmd: exec.Command(path, args...)}
	s.Args[0] = "rowlock"
	s.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	if s.stderr, err = s.StderrPipe(); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // Stop the process before its files are removed.
		_ = s.Process.Kill()
		_ = s.Wait()
	})
	return s
}

// spawn starts a server in a child process and waits until it is ready.
func spawn(t *testing.T, args ...string) *spawned {
	t.Helper()
	s := startProcess(t, append(args, "--api-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0")...)
	late := time.AfterFunc(time.Minute, func() { _ = s.Process.Kill() })
	defer late.Stop()
	lines, output := bufio.NewScanner(s.stderr), ""
	for lines.Scan() {
		output += lines.Text() + "\n"
		var line struct{ Msg, API, HTTP string }
		if json.Unmarshal(lines.Bytes(), &line) == nil && line.Msg == "ready" {
			s.api, s.http = line.API, line.HTTP
			return s
		}
	}
	t.Fatalf("the server did not become ready: %s", output)
	return nil
}

func (s *spawned) signal(t *testing.T, signals ...os.Signal) {
	t.Helper()
	for _, sig := range signals {
		if err := s.Process.Signal(sig); err != nil {
			t.Fatalf("%s: %v", sig, err)
		}
	}
}

// signalUntilExit repeats a signal until the process exits, and returns the result of Wait.
func (s *spawned) signalUntilExit(t *testing.T, sig os.Signal) error {
	t.Helper()
	exited, late := make(chan error, 1), time.After(time.Minute)
	go func() { exited <- s.Wait() }()
	for {
		_ = s.Process.Signal(sig) // It may have just exited.
		select {
		case err := <-exited:
			return err
		case <-late:
			t.Errorf("the process ignored %s for a minute", sig)
			sig = os.Kill
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// ready returns the status code of the readiness probe.
func (s *spawned) ready(t *testing.T) int {
	t.Helper()
	resp, err := http.Get("http://" + s.http + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// TestServerOutlivesSignals checks that a server survives unrelated signals and the exit of its log's reader. After SIGTERM, it must keep
// serving during the shutdown delay while it reports that it is not ready.
func TestServerOutlivesSignals(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	startAndSignal := func(delay string) *spawned {
		s := spawn(t, "server", "--data-dir", dir, "--bootstrap-expect", "1", "--shutdown-delay", delay, "--log-level", "debug")
		if err := s.stderr.Close(); err != nil {
			t.Fatal(err)
		}
		s.signal(t, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGPIPE, syscall.SIGALRM)
		return s
	}
	s := startAndSignal("1h")
	if code, _, stderr := run(t, s.api, "enqueue", "q"); code != cli.ExitDone {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	if code := s.ready(t); code != http.StatusOK {
		t.Errorf("readiness probe: got %d, want 200", code)
	}
	s.signal(t, syscall.SIGTERM)
	for s.ready(t) == http.StatusOK { // A refused connection fails the test.
		<-time.After(time.Millisecond)
	}
	if code, _, stderr := run(t, s.api, "enqueue", "q"); code != cli.ExitDone {
		t.Errorf("enqueue during the shutdown delay: exit code %d: %s", code, stderr)
	}
	if err := s.signalUntilExit(t, syscall.SIGTERM); err == nil {
		t.Error("got a clean exit, want termination by the second SIGTERM")
	}
	s = startAndSignal("100ms")
	s.signal(t, syscall.SIGTERM)
	if err := s.Wait(); err != nil { // Logging the shutdown must not kill it with SIGPIPE.
		t.Errorf("got %v, want a clean exit", err)
	}
}

func TestRepeatedSignalIsIgnoredForASecond(t *testing.T) {
	t.Parallel()
	s := spawn(t, "server", "--data-dir", t.TempDir(), "--bootstrap-expect", "1", "--shutdown-delay", "1h")
	first := time.Now()
	if err := s.signalUntilExit(t, syscall.SIGTERM); err == nil || time.Since(first) < time.Second {
		t.Errorf("exit after %s with %v, want termination by a signal after at least a second", time.Since(first), err)
	}
}

// TestHangupEndsDev checks that 'rowlock dev' shuts down gracefully when its terminal is closed.
func TestHangupEndsDev(t *testing.T) {
	s := spawn(t, "dev")
	s.signal(t, syscall.SIGHUP)
	if _, err := io.Copy(io.Discard, s.stderr); err != nil {
		t.Error(err)
	}
	if err := s.Wait(); err != nil {
		t.Errorf("got %v, want a clean exit", err)
	}
}

// TestSystemdUnits checks that the units restart servers and workers indefinitely, and use only existing commands and flags.
func TestSystemdUnits(t *testing.T) {
	for _, unit := range []string{"rowlock.service", "rowlock-worker@.service"} {
		text, err := os.ReadFile("../../deploy/" + unit)
		if err != nil {
			t.Fatal(err)
		}
		section, settings := "", map[string]string{}
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if strings.HasPrefix(line, "[") {
				section = line
			} else if key, value, ok := strings.Cut(line, "="); ok && !strings.HasPrefix(line, "#") {
				settings[section+key] = value
			}
		}
		for key, want := range map[string]string{
			"[Service]Restart": "always", "[Unit]StartLimitIntervalSec": "0", // systemd ignores it in other sections.
		} {
			if settings[key] != want {
				t.Errorf("%s: %s is %q, want %s", unit, key, settings[key], want)
			}
		}
		if stop := settings["[Service]TimeoutStopSec"]; strings.Contains(unit, "worker") && stop != "infinity" {
			t.Errorf("%s: TimeoutStopSec is %q, which kills tasks within the grace period", unit, stop)
		}
		command := strings.Fields(settings["[Service]ExecStart"])
		code, help, _ := run(t, "", "help", command[1])
		if code != cli.ExitDone {
			t.Fatalf("%s: no command %s", unit, command[1])
		}
		for _, flag := range command[2:] {
			if known := regexp.MustCompile(`--[a-z-]+`).FindAllString(help, -1); strings.HasPrefix(flag, "--") && !slices.Contains(known, flag) {
				t.Errorf("%s: %s has no %s", unit, command[1], flag)
			}
		}
	}
}
