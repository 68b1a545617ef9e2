package raftfsm

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// imageSilence is how long a member may fail to respond to polls before the transfer of a
	// restored state to it is abandoned.
	imageSilence = 15 * time.Second
	// imageStall is how long a member that responds may accept no part of that state. It is long
	// because the connection buffers several megabytes, and because the member first applies the
	// earlier entries and finally syncs the file.
	imageStall = 5 * time.Minute
)

var (
	errImageSilence = errors.New("it does not respond")
	errImageStall   = errors.New("it responds, but accepts no data")
)

// streamImage sends a state file to a member for as long as the transfer makes progress.
func (n *Node) streamImage(ctx context.Context, d Discoverer, to raft.Server, a ImageAnnouncement, image io.Reader) error {
	return sendWithProgress(ctx, image,
		func() time.Duration { status := n.peerMonitor.status(to.ID); return status.silent() },
		func(ctx context.Context, from io.Reader) error { return d.SendImage(ctx, string(to.Address), a, from) })
}

// sendWithProgress calls send, and cancels it once it stops reading from image. silent returns how
// long the recipient has not responded.
func sendWithProgress(
	ctx context.Context, image io.Reader, silent func() time.Duration, send func(context.Context, io.Reader) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reads := make(chan struct{}, 1)
	done := make(chan error, 1)
	go func() {
		done <- send(ctx, guardedReader{image, func() bool {
			select {
			case reads <- struct{}{}:
			default:
			}
			return true
		}})
	}()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var quiet time.Duration // counted in ticks, so that a pause of this process counts as only one
	for {
		select {
		case err := <-done:
			return err
		case <-reads:
			quiet = 0
			continue
		case <-tick.C:
			quiet += time.Second
		}
		cause := errImageStall
		if min(quiet, silent()) >= imageSilence {
			cause = errImageSilence
		} else if quiet < imageStall {
			continue
		}
		cancel()
		<-done //nolint:errcheck // it reports the cancellation
		return cause
	}
}
