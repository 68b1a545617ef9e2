package exec

import (
	"context"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// inputTime, plus twice what the step took, bounds the draining of its input. A writer such as
	// yes(1) stops only at a broken pipe.
	inputTime  = 10 * time.Second
	readerPoll = 20 * time.Millisecond
)

// drainInput discards the input of a step command that does not run its program. The pipe's writer
// would otherwise die of SIGPIPE, which fails a script with pipefail. The command may share the
// pipe with its ancestors, as in a 'while read' loop, so the draining starts when the last of them
// has exited. The script's own input is never drained.
func (s *stepSocket) drainInput(c *command, took time.Duration) {
	reader := readProcess(c.pid)
	if reader == nil || !strings.HasPrefix(reader.stdin, "pipe:") {
		return
	}
	for p := readProcess(reader.parent); p != nil && p.stdin == reader.stdin; p = readProcess(p.parent) {
		reader = p
	}
	if reader.parent == os.Getpid() {
		return
	}
	if _, known := s.drained.LoadOrStore(reader.stdin, nil); known {
		return
	}
	pipe, err := os.OpenFile("/proc/"+strconv.Itoa(c.pid)+"/fd/0", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil { // the command was killed
		return
	}
	s.serving.Go(func() {
		defer s.drained.Delete(reader.stdin)
		defer pipe.Close()
		defer context.AfterFunc(s.closed, func() { pipe.Close() })()
		for readProcess(reader.pid) != nil {
			select {
			case <-s.closed.Done():
				return
			case <-time.After(readerPoll):
			}
		}
		if pipe.SetReadDeadline(time.Now().Add(inputTime+2*took)) == nil {
			_, _ = io.Copy(io.Discard, pipe) // it ends with the input, the deadline or the script
		}
	})
}
