package exec

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/stepsocket"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
	"github.com/rowlock/rowlock/worker/steps"
)

// script performs the 'rowlock step' commands of one attempt. It keeps what a Go handler would keep in variables.
type script struct {
	mu      sync.Mutex // guards what follows
	cursors map[string]*steps.Cursor[[]byte]
	handles []journal.Handle
	last    []error // the errors of the commands that have failed since the latest command started
}

// runCommand asks 'rowlock step run' to run its command.
type runCommand func(idempotencyKey string) (stepsocket.Outcome, error)

// do performs a command and returns its output.
func (s *script) do(ctx context.Context, req stepsocket.Request, run runCommand) ([]byte, error) {
	s.mu.Lock()
	s.last = nil
	s.mu.Unlock()
	if req.Inside != "" {
		return nil, journal.Fail(ctx, fmt.Errorf("steps cannot be nested: move 'rowlock step %s' out of step %q", req.Op, req.Inside))
	}
	switch req.Op {
	case stepsocket.Run:
		return runStep(ctx, req.Name, req.Retries, run)
	case stepsocket.Checkpoint, stepsocket.Save:
		return s.checkpoint(ctx, req)
	case stepsocket.Sleep:
		return nil, steps.Sleep(ctx, req.Name, req.Duration)
	case stepsocket.Wait:
		return steps.Wait[[]byte](ctx, req.Name, req.Duration)
	case stepsocket.Timer:
		return nil, s.keep(journal.Start(ctx, rowlockv1.JournalEntry_sleep, req.Name, req.Duration))
	case stepsocket.Signal:
		return nil, s.keep(journal.Start(ctx, rowlockv1.JournalEntry_signal, req.Name, req.Duration))
	case stepsocket.Spawn:
		return s.spawn(ctx, req)
	case stepsocket.All:
		return s.all(ctx, req.Handles)
	case stepsocket.First:
		return s.first(ctx, req)
	}
	return nil, fmt.Errorf("the worker does not support 'rowlock step %s': upgrade it", req.Op)
}

func runStep(ctx context.Context, name string, r *stepsocket.Retries, run runCommand) ([]byte, error) {
	var options []steps.StepOption
	if r != nil {
		backoff := client.BackoffPolicy{Initial: r.Initial, Maximum: r.Maximum, Multiplier: r.Multiplier, Delays: r.Delays}
		options = append(options, steps.MaxAttempts(r.MaxAttempts), steps.Backoff(backoff))
	}
	return steps.Step(ctx, name, func(ctx context.Context) ([]byte, error) {
		outcome, err := run(steps.IdempotencyKey(ctx, name))
		switch {
		case err != nil:
			return nil, fmt.Errorf("'rowlock step run' ended before its command: %w", err)
		case outcome.Code == ExitPermanent && r != nil:
			return nil, worker.Permanent(&commandError{outcome.Program, outcome.Code, outcome.Cause})
		case outcome.Code != 0:
			return nil, &commandError{outcome.Program, outcome.Code, outcome.Cause}
		}
		return outcome.Output, nil
	}, options...)
}

// commandError is the failure of a step's command. A replay recovers the exit code from its text.
type commandError struct {
	program string
	code    int
	cause   string
}

func (e *commandError) Error() string {
	if e.cause == "" {
		return fmt.Sprintf("%s: exit status %d", e.program, e.code)
	}
	return fmt.Sprintf("%s: exit status %d: %s", e.program, e.code, e.cause)
}

var recordedCode = regexp.MustCompile(`: exit status (\d+)(?:$|: )`)

func (s *script) checkpoint(ctx context.Context, req stepsocket.Request) (_ []byte, err error) {
	s.mu.Lock()
	cursor := s.cursors[req.Name]
	if cursor == nil {
		if cursor, err = steps.Checkpoint(ctx, req.Name, req.Value); err != nil {
			s.mu.Unlock()
			return nil, err
		}
		if s.cursors == nil {
			s.cursors = map[string]*steps.Cursor[[]byte]{}
		}
		s.cursors[req.Name] = cursor
	}
	s.mu.Unlock()
	if req.Op == stepsocket.Checkpoint {
		return line(cursor.Value()), nil
	}
	var options []steps.SaveOption
	for _, prefix := range req.Forget {
		options = append(options, steps.Forget(prefix))
	}
	if err := cursor.Save(ctx, req.Value, options...); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, prefix := range req.Forget {
		s.handles = slices.DeleteFunc(s.handles, func(h journal.Handle) bool { return strings.HasPrefix(h.GetName(), prefix) })
		for name := range s.cursors {
			if name != req.Name && strings.HasPrefix(name, prefix) {
				delete(s.cursors, name)
			}
		}
	}
	return nil, nil
}

// keep remembers a handle for 'step all' and 'step first'.
func (s *script) keep(h journal.Handle, err error) error {
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.handles = append(s.handles, h)
	}
	return err
}

func (s *script) spawn(ctx context.Context, req stepsocket.Request) ([]byte, error) {
	var task rowlockv1.NewTask
	if err := proto.Unmarshal(req.Value, &task); err != nil {
		return nil, err
	}
	child := client.NewTask{Args: client.Raw("", nil), Options: []client.Option{func(t *rowlockv1.NewTask) { proto.Merge(t, &task) }}}
	handles, err := journal.Spawn(ctx, []journal.Child{{Name: req.Name, Task: child}})
	if err != nil {
		return nil, err
	}
	return line([]byte(handles[0].GetChildId())), s.keep(handles[0], nil)
}

// find returns the named handles. Without names, it returns all children.
func (s *script) find(ctx context.Context, names []string) (found []journal.Handle, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byName := map[string][]journal.Handle{}
	for _, h := range s.handles {
		byName[h.GetName()] = append(byName[h.GetName()], h)
		if len(names) == 0 && h.GetKind() == rowlockv1.JournalEntry_child {
			found = append(found, h)
		}
	}
	for _, name := range names {
		switch matches := byName[name]; len(matches) {
		case 1:
			found = append(found, matches[0])
		case 0:
			return nil, journal.Fail(ctx, fmt.Errorf("%q has not been started with 'rowlock step spawn', 'timer' or 'signal'", name))
		default:
			return nil, journal.Fail(ctx, fmt.Errorf("%q is ambiguous: give the child, timer and signal different names", name))
		}
	}
	return found, nil
}

func (s *script) all(ctx context.Context, names []string) (output []byte, _ error) {
	handles, err := s.find(ctx, names)
	if err != nil {
		return nil, err
	}
	values, err := journal.All(ctx, handles...)
	for _, value := range values {
		output = append(output, line(value)...)
	}
	return output, err
}

func (s *script) first(ctx context.Context, req stepsocket.Request) ([]byte, error) {
	handles, err := s.find(ctx, req.Handles)
	if err != nil {
		return nil, err
	}
	i, err := journal.First(ctx, req.Name, handles, req.Keep)
	if err != nil {
		return nil, err
	}
	return line([]byte(handles[i].GetName())), nil
}

// line returns value with a final newline.
func line(value []byte) []byte {
	if bytes.HasSuffix(value, []byte("\n")) {
		return value
	}
	return append(slices.Clip(value), '\n')
}

// response converts the result of a command, and remembers its error for blame.
func (s *script) response(output []byte, err error) stepsocket.Response {
	if err == nil {
		return stepsocket.Response{Output: output}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = append(s.last, err)
	if _, ran := errors.AsType[*commandError](err); ran {
		return stepsocket.Response{Code: exitCode(err)} // the command has reported its own error
	}
	return stepsocket.Response{Code: exitCode(err), Error: err.Error()}
}

func exitCode(err error) int {
	if failed, ok := errors.AsType[*commandError](err); ok {
		return failed.code
	}
	if replayed, ok := errors.AsType[*steps.StepFailedError](err); ok {
		if match := recordedCode.FindStringSubmatch(replayed.Message); match != nil {
			if code, err := strconv.Atoi(match[1]); err == nil && code > 0 && code < 256 {
				return code
			}
		}
	}
	if _, ok := errors.AsType[*steps.ChildFailedError](err); ok {
		return stepsocket.ExitChildFailed
	}
	if errors.Is(err, steps.ErrSignalTimeout) || errors.Is(err, steps.ErrCancelled) {
		return stepsocket.ExitTimeout
	}
	return stepsocket.ExitError
}

// blame attaches to a script's failure the errors that escaped it: those of its last step commands. An error that makes the failure
// permanent, such as a timeout or a failed child, counts only if the script exited with that command's code.
func (s *script) blame(failure error, code int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	blamed := &journal.ScriptError{Err: failure}
	for _, err := range s.last {
		if !journal.IsPermanent(err) || exitCode(err) == code {
			blamed.Escaped = append(blamed.Escaped, err)
		}
	}
	return blamed
}
