package exec

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/worker/internal/journal"
	"github.com/rowlock/rowlock/worker/internal/result"
)

// A step's output above the limit is recorded as dropped, so that a verbose step completes. The
// script must never continue with a part of it, or with none. So if the script can read the output,
// the task fails instead, and an operator can supply a value.

// streams are the standard output and error of a script.
type streams struct{ stdout, stderr os.FileInfo }

// useStreams records the pipes to which the script prints. s may be nil.
func (s *stepSocket) useStreams(cmd *exec.Cmd) {
	if s != nil {
		s.streams.Store(&streams{stdout: statStream(cmd.Stdout), stderr: statStream(cmd.Stderr)})
	}
}

// statStream returns nil unless stream is an open file.
func statStream(stream any) os.FileInfo {
	file, _ := stream.(*os.File)
	info, _ := file.Stat()
	return info
}

// destination is where a step command prints.
type destination uint8

const (
	toScript destination = iota // a variable, a pipe or a file; also if it is unknown
	toResult                    // the script's standard output
	toNobody                    // the script's standard error, or /dev/null
)

func (s *stepSocket) destinationOf(c *command) destination {
	stdout, _ := os.Stat("/proc/" + strconv.Itoa(c.pid) + "/fd/1") // nil is the same as no file
	null, _ := os.Stat(os.DevNull)
	switch script := s.streams.Load(); {
	case os.SameFile(stdout, script.stdout):
		return toResult
	case os.SameFile(stdout, script.stderr), os.SameFile(stdout, null):
		return toNobody
	}
	return toScript
}

// valueOf returns what to record for the output of a step's program.
func (s *stepSocket) valueOf(c *command, name string, output []byte) ([]byte, error) {
	if len(output) <= largevalue.Limit {
		return output, nil
	}
	result.ShowEnd(s.task, fmt.Sprintf("the output of step %q", name), output)
	if s.destinationOf(c) == toScript {
		return nil, &journal.UnencodableError{Err: errLargeOutput(name)}
	}
	return []byte(largevalue.Dropped), nil
}

// printable returns what a command prints for a recorded value.
func (s *stepSocket) printable(ctx context.Context, c *command, name string, value []byte) ([]byte, error) {
	if !largevalue.IsDropped(value) {
		return value, nil
	}
	to := s.destinationOf(c)
	if to == toScript { // the script has changed since the step ran
		return nil, journal.Fail(ctx, errLargeOutput(name))
	}
	if to == toResult {
		s.lacksOutput.Store(true)
	}
	return nil, nil
}

func errLargeOutput(name string) error {
	return fmt.Errorf("the output of step %q exceeds the limit of 1 MiB: store it elsewhere and print a reference", name)
}
