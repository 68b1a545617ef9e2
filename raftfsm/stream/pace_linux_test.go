package stream

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// TestWindowFollowsTheLink simulates a writer that always has data, on a link whose rate changes.
func TestWindowFollowsTheLink(t *testing.T) {
	var w window
	var written int64
	l, now := link{segment: 1448, roundTrip: time.Millisecond}, time.Now()
	for _, perMillisecond := range []int{100_000, 400, 10_000} {
		carried, most := 0, 0
		for ms := range 60_000 {
			room := max(w.room(l, written, now), 0)
			written, l.queued, now = written+int64(room), l.queued+room, now.Add(time.Millisecond)
			sent := min(l.queued, perMillisecond)
			if ms >= 59_000 { // the data that was queued at the previous rate has drained
				carried, most = carried+sent, max(most, l.queued)
			}
			l.queued -= sent
		}
		if carried != 1000*perMillisecond || most > 110*perMillisecond {
			t.Errorf("at %d bytes per ms: carried %d in a second and queued %d, want the full rate and at most 110 ms",
				perMillisecond, carried, most)
		}
	}
}

// TestLargeWriteIsPacedToTheLink limits the rate of a real socket. Without pacing, the write would fill the socket's buffer.
func TestLargeWriteIsPacedToTheLink(t *testing.T) {
	t.Parallel()
	const rate, buffer, most = 1_000_000, 200_000, (minSegments + 1) << 16
	peer := listen(t, "c1", "")
	conn, err := listen(t, "c1", "").Dial(raft.ServerAddress(peer.Addr().String()), 0)
	if err != nil {
		t.Fatal(err)
	}
	c := conn.(*raftConn)
	socket := c.socket.(*net.TCPConn)
	raw, err := socket.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MAX_PACING_RATE, rate) })
	if err := errors.Join(err, socket.SetWriteBuffer(buffer)); err != nil {
		t.Fatal(err)
	}
	written := make(chan error)
	go func() {
		_, err := c.Write(make([]byte, 64<<20))
		written <- err
	}()
	far, err := peer.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, far, 2*buffer); err != nil { // the first segments are not limited
		t.Fatal(err)
	}
	for step := 0; measure(socket).queued > most || step < 2; step++ {
		if _, err := io.CopyN(io.Discard, far, progressUnit); err != nil || step > 50 {
			t.Fatalf("%d bytes are queued, want at most %d; error %v", measure(socket).queued, most, err)
		}
	}
	far.Close()
	if err := <-written; err == nil {
		t.Error("a write to a closed connection succeeded")
	}
}
