package raftfsm

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// During a restore into a running cluster, the leader sends the restored state file, called the
// image, to the other members. An image can have any size, so a transfer has no deadline. It is
// abandoned only if it stops making progress, and sooner if the member also stops responding to
// the leader's polls.

const (
	// imageSilence is how long a member may fail to respond to polls before the transfer of a
	// restored state to it is abandoned.
	imageSilence = 15 * time.Second
	// imageStall is how long a member that responds to polls may accept no data before the transfer
	// is abandoned. The time is long because the connection buffers several megabytes, and because
	// the member first applies the earlier entries and finally syncs the file.
	imageStall = 5 * time.Minute
)

var (
	errImageSilence = errors.New("it does not respond")
	errImageStall   = errors.New("it responds, but accepts no data")
)

// streamImage sends a state file to a member for as long as the transfer makes progress.
func (n *Node) streamImage(
	ctx context.Context,
	discoverer Discoverer,
	to raft.Server,
	announcement ImageAnnouncement,
	image io.Reader,
) error {
	silent := func() time.Duration {
		status := n.peerMonitor.status(to.ID)
		return status.silent()
	}
	send := func(ctx context.Context, from io.Reader) error {
		return discoverer.SendImage(ctx, string(to.Address), announcement, from)
	}
	return sendWithProgress(ctx, image, silent, send)
}

// sendWithProgress calls send, and cancels the call if it stops reading from image for too long
// (see checkImageProgress). silent returns how long the recipient has not responded.
func sendWithProgress(
	ctx context.Context,
	image io.Reader,
	silent func() time.Duration,
	send func(context.Context, io.Reader) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	reads := make(chan struct{}, 1)
	done := make(chan error, 1)
	go func() { done <- send(ctx, signalingReader{from: image, reads: reads}) }()

	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var quiet time.Duration // counted in ticks, so that a pause of this process counts as only one
	for {
		select {
		case err := <-done:
			return err
		case <-reads:
			quiet = 0
		case <-tick.C:
			quiet += time.Second
			if cause := checkImageProgress(quiet, silent()); cause != nil {
				cancel()
				<-done //nolint:errcheck // it reports the cancellation
				return cause
			}
		}
	}
}

// checkImageProgress returns the reason to abandon a transfer, or nil. quiet is how long no data
// has been sent, and silent is how long the recipient has not responded.
func checkImageProgress(quiet, silent time.Duration) error {
	switch {
	case quiet >= imageSilence && silent >= imageSilence:
		return errImageSilence
	case quiet >= imageStall:
		return errImageStall
	}
	return nil
}

// signalingReader signals the start of each read on a channel, without blocking.
type signalingReader struct {
	from  io.Reader
	reads chan<- struct{}
}

func (r signalingReader) Read(b []byte) (int, error) {
	select {
	case r.reads <- struct{}{}:
	default:
	}
	return r.from.Read(b)
}
