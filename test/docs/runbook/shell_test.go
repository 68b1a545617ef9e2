//go:build system

package runbook

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// prelude defines the extra commands of setups and checks. The shell sends member and worker commands to the test over a connection, so
// that the test owns all processes and can always stop them.
const prelude = `
await() { local i; for ((i = 0; i < 600; i++)); do "$@" >"$PAGE_DIR/await" 2>&1 && return 0; sleep 0.1; done; cat "$PAGE_DIR/await" >&2; echo "timed out waiting for: $*" >&2; return 1; }
ask() { exec 9<>"/dev/tcp/${CONTROL%:*}/${CONTROL##*:}"; printf '%s\037' "$@" >&9; echo >&9; local answer; read -r answer <&9; exec 9>&-; [ "$answer" = ok ] || { echo "$answer" >&2; return 1; }; }
archived() { # waits until the log archive has all changes so far
  local index; index=$(rowlock cluster members -o json | jq -e 'map(.applied_index) | max') &&
    await sh -c "rowlock backup coverage --from $PAGE_DIR/backups -o json | jq -e '.[-1].to.index >= $index'"
}
member() { ask member "$@"; }
worker() { ask worker "$@"; }
version() { ask version "$@"; }
`

// shell runs the commands of one page.
type shell struct {
	deployment *deployment
	control    net.Listener
	names      map[string]string
}

func newShell(t *testing.T, d *deployment) *shell {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &shell{deployment: d, control: l, names: map[string]string{}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.serve()
	}()
	t.Cleanup(func() {
		_ = l.Close() // ends serve
		<-done
	})
	return s
}

// serve handles the requests of the prelude's functions, one at a time.
func (s *shell) serve() {
	for {
		conn, err := s.control.Accept()
		if err != nil {
			return
		}
		line, err := bufio.NewReader(conn).ReadString('\n')
		if err == nil {
			err = s.handle(strings.Split(strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\037"), "\037"))
		}
		answer := "ok"
		if err != nil {
			answer = strings.ReplaceAll(err.Error(), "\n", " ")
		}
		fmt.Fprintln(conn, answer)
		_ = conn.Close() // the response has been written
	}
}

func (s *shell) handle(words []string) error {
	if len(words) < 3 {
		return fmt.Errorf("%q: want member, worker or version, a verb, and a number or a name", words)
	}
	switch words[0] {
	case "member":
		return s.deployment.member(words[1], words[2], words[3:])
	case "version":
		return s.deployment.useVersion(words[2])
	}
	return s.deployment.worker(words[1], words[2], words[3:])
}

// run runs a command and returns its output, with real addresses and paths replaced by those of the page. If own is true, the command may
// use the prelude. Its background processes are killed when it exits.
func (s *shell) run(text string, own bool) (output string, code int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	text = s.deployment.names.Replace(text)
	if own {
		text = prelude + text
	}
	cmd := exec.CommandContext(ctx, "bash", "-c", "set -o pipefail\n"+text)
	cmd.Dir = s.deployment.dir
	cmd.WaitDelay = time.Second
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "ROWLOCK_") {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	cmd.Env = append(append(cmd.Env, s.deployment.environment()...), "CONTROL="+s.control.Addr().String())
	for name, value := range s.names {
		cmd.Env = append(cmd.Env, name+"="+s.deployment.names.Replace(value))
	}
	var b bytes.Buffer
	cmd.Stdout, cmd.Stderr = &b, &b
	err = runSession(cmd)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return s.deployment.real.Replace(b.String()), exit.ExitCode(), nil
	}
	return s.deployment.real.Replace(b.String()), 0, err
}

// setup runs the hidden part of a page.
func (s *shell) setup(text string) error {
	out, code, err := s.run("set -e\n"+text, true)
	if err != nil || code != 0 {
		return errors.Join(err, fmt.Errorf("the set-up ended with %d:\n%s", code, out))
	}
	return nil
}

// command runs a command and compares its exit code and output with the page.
func (s *shell) command(c *Command) error {
	out, code, err := s.run(c.Text, false)
	if err != nil {
		return err
	}
	if code != c.Exit && c.Exit != anyExit {
		return fmt.Errorf("ended with %d, not %d:\n%s", code, c.Exit, out)
	}
	if err := Match(c.Output, out, s.names); err != nil {
		return fmt.Errorf("%w\nfull output:\n%s", err, out)
	}
	return nil
}

// check waits until a check succeeds.
func (s *shell) check(text string) error {
	for end := time.Now().Add(waitTimeout); ; {
		out, code, err := s.run(text, true)
		if err == nil && code == 0 {
			return nil
		}
		if time.Now().After(end) {
			return errors.Join(err, fmt.Errorf("check %s: ended with %d:\n%s", text, code, out))
		}
		<-time.After(100 * time.Millisecond)
	}
}
