package faultproxy

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// startEcho returns a proxy in front of an echo server.
func startEcho(t *testing.T) *Proxy {
	t.Helper()
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { echo.Close() })
	go func() {
		for {
			conn, err := echo.Accept()
			if err != nil {
				return
			}
			go func() {
				io.Copy(conn, conn)
				conn.Close()
			}()
		}
	}()
	p, err := Start("127.0.0.1:0", echo.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

func dial(t *testing.T, p *Proxy) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", p.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

// expectEcho checks whether the text comes back or the connection is closed.
func expectEcho(t *testing.T, conn net.Conn, text string, want bool) {
	t.Helper()
	io.WriteString(conn, text)
	got := make([]byte, len(text))
	_, err := io.ReadFull(conn, got)
	if (string(got) == text) != want || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("sent %q, got %q, %v; want an echo: %t", text, got, err, want)
	}
}

func TestCutClosesOnlyOpenConnections(t *testing.T) {
	p := startEcho(t)
	open := dial(t, p)
	expectEcho(t, open, "hello", true)
	p.Cut()
	expectEcho(t, open, "hello", false)
	expectEcho(t, dial(t, p), "hello", true)
}

func TestBlockSelectsByPrefix(t *testing.T) {
	p := startEcho(t)
	raft, other := dial(t, p), dial(t, p)
	expectEcho(t, raft, "raft", true)
	expectEcho(t, other, "other", true)
	p.Block("raft")
	expectEcho(t, raft, "more", false)
	expectEcho(t, dial(t, p), "raft", false)
	expectEcho(t, other, "raft", true)
	p.Block("")
	expectEcho(t, dial(t, p), "other", false)
	p.Unblock()
	expectEcho(t, dial(t, p), "raft", true)
}

func TestPauseHoldsDataUntilResume(t *testing.T) {
	p := startEcho(t)
	conn := dial(t, p)
	p.Responses.Pause()
	io.WriteString(conn, "x")
	conn.SetDeadline(time.Now().Add(50 * time.Millisecond))
	got := make([]byte, 1)
	if _, err := conn.Read(got); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("a read during the pause returned %v, want a timeout", err)
	}
	p.Responses.Resume()
	conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Read(got); err != nil || got[0] != 'x' {
		t.Errorf("got %q, %v, want x", got, err)
	}
}

func TestRateLimitsAllConnectionsTogether(t *testing.T) {
	const rate, size = 100_000, 1 << 20
	p := startEcho(t)
	p.Requests.SetRate(rate)
	began := time.Now()
	conns := []net.Conn{dial(t, p), dial(t, p), dial(t, p)}
	for _, conn := range conns {
		go conn.Write(make([]byte, size))
	}
	const part = 10_000
	for _, conn := range conns {
		if _, err := io.ReadFull(conn, make([]byte, part)); err != nil {
			t.Fatal(err)
		}
	}
	expectEcho(t, dial(t, p), "a short message gets its turn", true)
	// A busy machine can only lower the rate. Forwarded counts each byte twice, because of the echo.
	if got, most := p.Forwarded()/2, int64((time.Since(began)+turnLength).Seconds()*rate); got > most {
		t.Errorf("forwarded %d bytes, want at most %d", got, most)
	}
	p.Requests.SetRate(0)
	for _, conn := range conns {
		if _, err := io.ReadFull(conn, make([]byte, size-part)); err != nil {
			t.Fatal(err)
		}
	}
}
