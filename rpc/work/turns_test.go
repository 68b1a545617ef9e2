package work

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// payloadCounter counts the reads of payloads.
type payloadCounter struct {
	node.Lessor
	reads int
}

func (c *payloadCounter) ReadPayloads(leased []task.Leased) []task.Leased {
	c.reads++
	return leased
}

func TestPayloadsAreReadInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &payloadCounter{}
		s := &Service{node: disk, turns: newTurns(2 * turnBytes)}
		large, begin := []task.Leased{{PayloadOnDisk: true}}, time.Now()
		expect := func(ctx context.Context, what string, tasks []task.Leased, reads int, waited time.Duration, want error) {
			t.Helper()
			_, err := s.withPayloads(ctx, tasks)
			if !errors.Is(err, want) || disk.reads != reads || time.Since(begin) != waited {
				t.Fatalf("%s: got %d reads after %s and error %v, want %d after %s and %v",
					what, disk.reads, time.Since(begin), err, reads, waited, want)
			}
		}
		first, endFirst := context.WithCancel(t.Context())
		expect(first, "first turn", large, 1, 0, nil)
		expect(t.Context(), "second turn", large, 2, 0, nil)
		expect(t.Context(), "small tasks", make([]task.Leased, 1), 2, 0, nil)
		short, cancel := context.WithTimeout(t.Context(), turnTimeout/2)
		defer cancel()
		expect(short, "no turn is free", large, 2, turnTimeout/2, context.DeadlineExceeded)
		endFirst()
		expect(t.Context(), "a request has ended", large, 3, turnTimeout/2, nil)
		expect(t.Context(), "a receiver does not read", large, 4, turnTimeout, nil)
	})
}
