package journal

import (
	"context"
	"io"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// StepRun identifies one call of a step's function within an attempt.
type StepRun struct {
	Step      string
	Iteration uint32 // of the step's name
	Number    uint32 // counts the attempt's runs that stream, from 1
}

// Streams receives the text that steps stream.
type Streams interface {
	// OpenStream returns the writer of a run, which is closed when the run ends and must then
	// ignore writes. Neither OpenStream nor the writer may block or use the journal.
	OpenStream(t *pb.LeasedTask, run StepRun) io.WriteCloser
}

// Stream returns the writer of the step whose function has ctx, or else io.Discard.
func Stream(ctx context.Context) io.Writer {
	s, ok := ctx.Value(scopeKey{}).(*scope)
	if !ok || s.journal.attempt.Streams == nil {
		return io.Discard
	}
	j := s.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if s.step == "" || s.returned {
		return io.Discard
	}
	if s.stream == nil {
		j.streamedRuns++
		s.stream = j.attempt.Streams.OpenStream(j.attempt.Task, StepRun{s.step, j.iterationOf(s.step), j.streamedRuns})
	}
	return struct{ io.Writer }{s.stream}
}

// endStream is called when the function of a step has returned or was abandoned.
func (s *scope) endStream() {
	s.journal.mu.Lock()
	defer s.journal.mu.Unlock()
	if s.stream != nil && !s.returned {
		_ = s.stream.Close() // it cannot fail
	}
	s.returned = true
}
