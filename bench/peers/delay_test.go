package main

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"
)

// The fastest of many round trips shows the proxy's own error, even on a busy machine. With Go's timers it would take 2 ms.
func TestDelayIsPrecise(t *testing.T) {
	const rtt = 600 * time.Microsecond
	times, err := ping(rtt, 200)
	if err != nil {
		t.Fatal(err)
	}
	if fastest := slices.Min(times); fastest < rtt || fastest > rtt+time.Millisecond {
		t.Errorf("the fastest round trip took %s with a delay of %s", fastest, rtt)
	}
}

// A proxy that delayed one read at a time would need at least 128 round trips for this stream.
func TestDelayDoesNotLimitThroughput(t *testing.T) {
	const rtt, size = 300 * time.Millisecond, 64 << 20
	conn, stop, err := dialEcho(rtt)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	sent := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	if err := conn.SetDeadline(time.Now().Add(50 * rtt)); err != nil {
		t.Fatal(err)
	}
	go func() {
		_, _ = conn.Write(sent) // a write error shows up as missing data
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	received, err := io.ReadAll(conn)
	if err != nil || !bytes.Equal(received, sent) {
		t.Errorf("%d of %d bytes came back (equal: %v): %v", len(received), size, bytes.Equal(received, sent), err)
	}
}
