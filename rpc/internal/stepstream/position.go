package stepstream

import (
	"fmt"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
)

// runID identifies one call of a step's function.
type runID struct {
	token  uint64 // of the lease
	number uint32 // increases within the lease
}

// position is what a reader has: the first chunks of one run, in one iteration of the step's name.
// Without chunks, run is zero.
type position struct {
	iteration uint32
	run       runID
	chunks    uint32
}

const positionFormat = "%d.%d.%d.%d"

func (p position) String() string {
	return fmt.Sprintf(positionFormat, p.iteration, p.run.token, p.run.number, p.chunks)
}

// parsePosition returns the zero position for the empty text.
func parsePosition(text string) (p position, err error) {
	if text == "" {
		return p, nil
	}
	if _, err := fmt.Sscanf(text, positionFormat, &p.iteration, &p.run.token, &p.run.number, &p.chunks); err != nil || p.String() != text {
		return p, fault.Invalid("after %q is not a position in a stream: use one from an event, or omit it to start at the beginning",
			message.Clip(text))
	}
	return p, nil
}
