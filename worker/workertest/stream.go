package workertest

import (
	"io"
	"sync"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// Streamed returns the text that a step has written to steps.Stream, in the last of its runs that
// used the stream.
func (j *Journal) Streamed(step string) string {
	found, ok := j.streams.byStep.Load(step)
	if !ok {
		return ""
	}
	s := found.(*stream)
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(s.text)
}

// streams records the text that steps stream.
type streams struct {
	byStep sync.Map // from a step's name to its latest *stream
}

// OpenStream implements journal.Streams.
func (all *streams) OpenStream(_ *pb.LeasedTask, run journal.StepRun) io.WriteCloser {
	s := &stream{}
	all.byStep.Store(run.Step, s)
	return s
}

// stream is the text of one run of a step.
type stream struct {
	mu     sync.Mutex // guards what follows
	text   []byte
	closed bool
}

func (s *stream) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.text = append(s.text, p...)
	}
	return len(p), nil
}

func (s *stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return nil
}
