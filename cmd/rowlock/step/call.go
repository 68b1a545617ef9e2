package step

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/internal/base/stepsocket"
)

// Exit codes that follow shell conventions.
const (
	exitCannotRun = 126
	exitNotFound  = 127
	exitSignal    = 128 // plus the signal's number
)

// killTime bounds the wait for a killed command, whose descendants may keep its output open.
const killTime = 100 * time.Millisecond

// call sends a request to the script's worker, runs the command if the worker asks for it, and
// prints the response.
func call(cmd *cobra.Command, p *cli.Program, req stepsocket.Request, command ...string) error {
	ctx := cmd.Context()
	path := p.Getenv(stepsocket.EnvSocket)
	if path == "" {
		return cli.Usagef("'rowlock step' works only in a script that 'rowlock worker --exec' runs: %s is not set", stepsocket.EnvSocket)
	}
	if names := req.Name + req.Mailbox + req.KeyName; !utf8.ValidString(names) { // JSON would change it
		return cli.Usagef("the name %q is not valid UTF-8", names)
	}
	req.Inside = p.Getenv(stepsocket.EnvStep)
	req.Shield, _ = cmd.Flags().GetBool(shieldFlag) // all step commands have it
	if req.Op == stepsocket.Candidate && p.Getenv(envCandidate) == "" {
		resp, err := startCandidate(p, req, command)
		return conclude(p, resp, err)
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		return cli.Exitf(stepsocket.ExitError, "cannot reach the worker: the attempt has ended, or this is another user (%s)",
			cli.Cause(err))
	}
	defer conn.Close()
	if req.Op == stepsocket.Candidate {
		return serveCandidate(ctx, p, conn, command)
	}
	in := json.NewDecoder(conn)
	out := json.NewEncoder(conn)
	receive := func() (resp stepsocket.Response, err error) {
		err = in.Decode(&resp)
		return resp, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	var resp stepsocket.Response
	if err = out.Encode(req); err == nil {
		resp, err = receive()
	}
	stop() // At shutdown, the command also receives the signal, and may still finish.
	if err == nil && resp.Run && len(command) > 0 {
		// The response comes first if the step times out.
		running, kill := context.WithCancel(context.WithoutCancel(ctx))
		key := resp.Key
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_ = out.Encode(run(running, p, command, req, key)) // if it fails, so does receive
		}()
		resp, err = receive()
		kill()
		select {
		case <-ended:
		case <-time.After(killTime):
		}
	}
	return conclude(p, resp, err)
}

// conclude prints the worker's response, or returns its error.
func conclude(p *cli.Program, resp stepsocket.Response, err error) error {
	switch {
	case err != nil:
		return cli.Exitf(stepsocket.ExitError, "the attempt was interrupted (%s)", cli.Cause(err))
	case resp.Code != 0:
		return &cli.ExitError{Code: resp.Code, Text: resp.Error}
	}
	_, err = cli.Exact(p.Stdout).Write(resp.Output)
	return err
}

// run runs a step's command with the script's standard input and error.
func run(ctx context.Context, p *cli.Program, command []string, req stepsocket.Request, key string) stepsocket.Outcome {
	name := req.Name
	program := filepath.Base(command[0])
	var output largevalue.Output
	var stderr tail
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = p.Stdin
	cmd.Stdout = &output
	cmd.Env = append(slices.Clip(p.Env), stepsocket.EnvStep+"="+name, stepsocket.EnvKey+"="+key)
	endWatch := watchTermination()
	err := runWithStderr(cmd, io.MultiWriter(&stderr, cli.Exact(p.Stderr)))
	if terminated := endWatch(); terminated {
		// A service manager may have signalled every process, and many programs then exit with 0
		// although their work is not done. A graceful cancellation signals only the program.
		return stepsocket.Outcome{Program: program, Code: exitSignal + int(syscall.SIGTERM), Cause: "interrupted by SIGTERM"}
	}
	if err == nil {
		return stepsocket.Outcome{Output: output}
	}
	outcome := stepsocket.Outcome{Program: program, Code: exitCannotRun, Cause: stderr.lastLine()}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		outcome.Code = exit.ExitCode()
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			outcome.Code = exitSignal + int(status.Signal())
		}
		return outcome
	}
	fmt.Fprintf(p.Stderr, "rowlock: step %q: %s\n", name, err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		outcome.Code = exitNotFound
	}
	return outcome
}

// runWithStderr runs a command and copies its standard error. Unlike cmd.Run, it does not wait for
// a background process that keeps it open.
func runWithStderr(cmd *exec.Cmd, stderr io.Writer) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		_, _ = io.Copy(stderr, r)
	}()
	cmd.Stderr = w
	err = cmd.Run()
	w.Close()
	_ = r.SetReadDeadline(time.Now().Add(time.Second))
	<-copied
	return err
}

// tail keeps the last 1 KiB that was written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	const size = 1 << 10
	*t = append(*t, p[max(len(p)-size, 0):]...)
	*t = (*t)[max(len(*t)-size, 0):]
	return len(p), nil
}

func (t *tail) lastLine() string {
	text := bytes.TrimSpace(*t)
	return string(text[bytes.LastIndexAny(text, "\r\n")+1:])
}
