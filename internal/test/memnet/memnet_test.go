package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

// pair is a connection from host a to host b.
type pair struct {
	*Network
	a, b           *Host
	client, server net.Conn
}

func connect(t *testing.T) pair {
	t.Helper()
	p := pair{Network: New(1)}
	p.a, p.b = p.Host(), p.Host()
	l, err := p.b.Listen(":80")
	if err != nil {
		t.Fatal(err)
	}
	if p.client, err = p.a.Dial(t.Context(), p.b.Addr(80)); err != nil {
		t.Fatal(err)
	}
	if p.server, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return p
}

// expect reads for up to a minute, and checks what arrives and how the reading ends.
func expect(t *testing.T, c net.Conn, want string, wantErr error) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(c); string(got) != want || !errors.Is(err, wantErr) {
		t.Errorf("got %q and %v, want %q and %v", got, err, want, wantErr)
	}
}

func TestConformsToNetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		p := connect(t)
		return p.client, p.server, func() { p.client.Close(); p.server.Close() }, nil
	})
}

func TestCutHoldsOneDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		p.Link(p.a, p.b).Cut()
		io.WriteString(p.client, "request")
		io.WriteString(p.server, "response")
		expect(t, p.client, "response", os.ErrDeadlineExceeded)
		p.client.Close()
		expect(t, p.server, "", os.ErrDeadlineExceeded)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := p.b.Dial(ctx, p.a.Addr(80)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a dial against the cut direction: got %v, want a timeout", err)
		}
		time.AfterFunc(time.Second, p.Link(p.a, p.b).Heal)
		expect(t, p.server, "request", nil)
	})
}

func TestKillResetsConnectionsAndFreesPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		io.WriteString(p.server, "sent")
		next := p.b.Kill()
		io.WriteString(p.server, "too late")
		expect(t, p.client, "sent", syscall.ECONNRESET)
		if _, err := io.WriteString(p.client, "x"); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("write: got %v, want EPIPE", err)
		}
		if _, err := p.a.Dial(t.Context(), p.b.Addr(80)); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial: got %v, want ECONNREFUSED", err)
		}
		if _, err := next.Listen(":80"); err != nil {
			t.Fatal(err)
		}
		if _, err := p.b.Dial(t.Context(), next.Addr(80)); !errors.Is(err, syscall.ENETDOWN) {
			t.Errorf("dial by the killed process: got %v, want ENETDOWN", err)
		}
	})
}

func TestDataStaysInOrderAndTakesItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		p.Link(p.a, p.b).SetDelay(time.Second, time.Second)
		p.Link(p.a, p.b).SetRate(1 << 20)
		sent := make([]byte, 10<<20)
		rand.NewChaCha8([32]byte{}).Read(sent)
		began := time.Now()
		go func() { p.client.Write(sent); p.client.Close() }()
		got, err := io.ReadAll(p.server)
		if took := time.Since(began); err != nil || !bytes.Equal(got, sent) || took < 11*time.Second || took > 12*time.Second {
			t.Errorf("got %d bytes and %v after %s, want the %d that were sent after 11 to 12 s", len(got), err, took, len(sent))
		}
	})
}

func TestWriterBlocksWithoutAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t)
		p.client.SetWriteDeadline(time.Now().Add(time.Minute))
		if n, err := p.client.Write(make([]byte, window+1)); n != window || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %d and %v, want %d and a timeout", n, err, window)
		}
	})
}

func TestFrozenHostDeliversOnlyEarlierWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := connect(t), time.Now()
		p.server.Write([]byte("1"))
		time.AfterFunc(time.Minute, p.b.Freeze())
		p.server.Write([]byte("2"))
		p.client.Write([]byte("3"))
		if _, err := p.a.Dial(t.Context(), p.b.Addr(80)); err != nil {
			t.Errorf("got %v, want a connection to the frozen host", err)
		}
		arrives := func(c net.Conn, want time.Duration) {
			b := make([]byte, 1)
			_, err := c.Read(b)
			if got := time.Since(began).Round(time.Second); err != nil || got != want {
				t.Errorf("got %q and %v after %s, want it after %s", b, err, got, want)
			}
		}
		go arrives(p.server, time.Minute)
		arrives(p.client, 0)
		arrives(p.client, time.Minute)
		synctest.Wait()
	})
}
