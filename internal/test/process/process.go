package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// outputDelay limits the wait for output after a process has exited, because its children may keep the pipes open.
const outputDelay = time.Second

// Process is a started program.
type Process struct {
	// Stdout and Stderr collect its output.
	Stdout, Stderr *Log

	command *exec.Cmd
	exited  chan struct{} // closed when the process has ended and its output is complete
	err     error         // the result of Cmd.Wait; valid once exited is closed
}

// Options configures a process.
type Options struct {
	Args  []string
	Env   []string // KEY=value; the parent's ROWLOCK_ variables are not inherited
	Dir   string
	Stdin io.Reader
	// Change, if not nil, may modify the command just before it starts.
	Change func(*exec.Cmd)
}

// Start starts the binary. The caller ends it with Kill, or Signal and Wait.
func Start(binary string, o Options) (*Process, error) {
	p := &Process{Stdout: NewLog(), Stderr: NewLog(), exited: make(chan struct{})}
	p.command = exec.Command(binary, o.Args...)
	p.command.Dir, p.command.Stdin = o.Dir, o.Stdin
	p.command.Stdout, p.command.Stderr = p.Stdout, p.Stderr
	p.command.Env = environment(o.Env)
	p.command.SysProcAttr = attributes()
	p.command.WaitDelay = outputDelay
	if o.Change != nil {
		o.Change(p.command)
	}
	if err := p.command.Start(); err != nil {
		return nil, fmt.Errorf("start %s %s: %w", binary, strings.Join(o.Args, " "), err)
	}
	go func() {
		defer close(p.exited)
		p.err = p.command.Wait()
	}()
	return p, nil
}

// environment returns the parent's environment without its ROWLOCK_ variables, followed by ours.
func environment(ours []string) []string {
	var list []string
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "ROWLOCK_") {
			list = append(list, variable)
		}
	}
	return append(list, ours...)
}

// PID returns the process ID.
func (p *Process) PID() int { return p.command.Process.Pid }

// Exited returns a channel that is closed when the process has exited and its output is complete.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Signal sends a signal to the process. It does nothing if the process has exited.
func (p *Process) Signal(signal syscall.Signal) error {
	err := p.command.Process.Signal(signal)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.exited
	return nil
}

// Wait waits for the process to exit and returns its exit code, which is -1 if a signal killed it.
func (p *Process) Wait(ctx context.Context) (int, error) {
	select {
	case <-p.exited:
	case <-ctx.Done():
		return 0, fmt.Errorf("%w; its output so far:\n%s", context.Cause(ctx), p.Stderr)
	}
	_, exited := errors.AsType[*exec.ExitError](p.err)
	if p.err != nil && !exited && !errors.Is(p.err, exec.ErrWaitDelay) {
		return 0, p.err
	}
	return p.command.ProcessState.ExitCode(), nil
}

// Run runs the binary to completion, or kills it when ctx is done.
func Run(ctx context.Context, binary string, o Options) (code int, stdout, stderr string, err error) {
	p, err := Start(binary, o)
	if err != nil {
		return 0, "", "", err
	}
	code, err = p.Wait(ctx)
	if err != nil {
		err = errors.Join(err, p.Kill())
	}
	return code, p.Stdout.String(), p.Stderr.String(), err
}
