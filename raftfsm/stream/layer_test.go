package stream

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/memnet"
)

func listen(t *testing.T, cluster, advertise string) *Layer {
	t.Helper()
	s, err := Listen(Config{Addr: "127.0.0.1:0", AdvertiseHost: advertise, ClusterID: cluster, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// echo accepts one connection and echoes its input.
func echo(s *Layer) {
	c, err := s.Accept()
	if err != nil {
		return
	}
	_, _ = io.Copy(c, c)
	_ = c.Close()
}

func TestDialByName(t *testing.T) {
	s := listen(t, "c1", "localhost")
	if a := s.Addr().String(); !strings.HasPrefix(a, "localhost:") {
		t.Fatalf("advertised as %s", a)
	}
	go echo(s)
	c, err := listen(t, "c1", "").Dial(raft.ServerAddress(s.Addr().String()), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 5)
	if _, err := io.ReadFull(c, got); err != nil || string(got) != "hello" {
		t.Fatalf("%q %v", got, err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestForeignClusterIsRejected checks that members of different clusters cannot connect (nomad#3837), and neither can a member without a
// cluster.
func TestForeignClusterIsRejected(t *testing.T) {
	for _, x := range [][2]string{{"c1", "c2"}, {"", ""}, {"c1", ""}} {
		s := listen(t, x[0], "")
		_, err := listen(t, x[1], "").Dial(raft.ServerAddress(s.Addr().String()), time.Minute)
		if !errors.Is(err, ErrForeignCluster) {
			t.Errorf("%q dials %q: got %v, want ErrForeignCluster", x[1], x[0], err)
		}
	}
}

// TestNonMembersDoNotBlockListener checks that connections that send garbage or nothing do not delay a member's connection.
func TestNonMembersDoNotBlockListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New(0).Host()
		s, err := Listen(Config{Network: host, Addr: host.Addr(0), ClusterID: "c1", Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, b := range [][]byte{[]byte("GET / HTTP/1.1\r\n\r\n"), bytes.Repeat([]byte{0xff}, 1<<16), []byte(prefaceRaft), {}} {
			c, err := host.Dial(t.Context(), s.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, _ = c.Write(b)
		}
		go echo(s)
		// If connections were handled sequentially, the two stalled connections would delay this dial beyond its timeout.
		c, err := s.Dial(raft.ServerAddress(s.Addr().String()), 4*memnet.DefaultDelay+time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	})
}

func TestUnspecifiedAddressRequiresAdvertiseHost(t *testing.T) {
	_, err := Listen(Config{Addr: "0.0.0.0:0", ClusterID: "c1", Logger: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "advertise") {
		t.Fatalf("%v", err)
	}
}

// TestCloseEndsConnections checks that Close closes open connections and prevents new ones.
func TestCloseEndsConnections(t *testing.T) {
	s := listen(t, "c1", "")
	go echo(s)
	other := listen(t, "c1", "")
	c, err := other.Dial(raft.ServerAddress(s.Addr().String()), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	live := other.Addr().String()
	if _, err := s.Dial(raft.ServerAddress(live), time.Minute); err != nil {
		t.Fatalf("an open layer cannot dial: %v", err)
	}

	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Fatalf("the connection is still open: %v", err)
	}

	if _, err := s.Dial(raft.ServerAddress(live), time.Minute); err == nil {
		t.Error("a closed layer dials")
	}
	// Close also cancels the context of Dial, which can hide a missing refusal. It does not cancel
	// that of DialPeer.
	if _, err := s.DialPeer(t.Context(), live); !errors.Is(err, net.ErrClosed) {
		t.Errorf("DialPeer of a closed layer returned %v, want %v", err, net.ErrClosed)
	}
}

func FuzzPreface(f *testing.F) {
	f.Add([]byte(prefaceRaft + "\x02c1"))
	f.Add([]byte(prefacePeers + "\x02c1"))
	f.Add([]byte("GET / HTTP/1.1"))
	f.Fuzz(func(t *testing.T, b []byte) {
		here, there := net.Pipe()
		go func() {
			_, _ = here.Write(b)
			_ = here.Close()
		}()
		magic, err := receivePreface(there, "c1", time.Second)
		if err == nil && ((magic != prefaceRaft && magic != prefacePeers) || !bytes.HasPrefix(b, []byte(magic+"\x02c1"))) {
			t.Errorf("preface %q was accepted", b)
		}
		_ = there.Close()
	})
}
