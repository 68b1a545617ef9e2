package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

const (
	emptyServerName = "empty hashicorp/raft server"
	// emptyServerCommand is the first argument with which this program runs itself as the empty server.
	emptyServerCommand = "empty-server"
	maxRequestBytes    = 1 << 20
)

// emptyServer is a process that commits each request with hashicorp/raft and does nothing else. It shows what a server that is built on
// that library can reach when every caller has its own connection. A request is a length and a payload, and the response is one byte.
type emptyServer struct {
	baseline
	addr string
}

func emptyServerPeer() peer {
	return peer{
		name: emptyServerName, connectionsOnly: true, start: startEmptyServer,
		settings: "a separate process with Rowlock's log store and no state; a request over plain TCP is one log entry",
	}
}

func startEmptyServer(ctx context.Context, h *host) (system, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	ports, err := h.ports(1)
	if err != nil {
		return nil, err
	}
	s := &emptyServer{addr: address(ports[0])}
	if err := h.run(exec.Command(self, emptyServerCommand, s.addr, filepath.Join(h.dir, "data")), syscall.SIGKILL); err != nil {
		return nil, err
	}
	return s, h.await(ctx, func(ctx context.Context) error {
		p, err := s.connect(ctx, "")
		if err != nil {
			return err
		}
		defer p.close()
		return p.one(ctx, "ready")
	})
}

func (s *emptyServer) version() string { return moduleVersion("github.com/hashicorp/raft") }
func (s *emptyServer) close()          {}

func (s *emptyServer) produce(ctx context.Context, queue string) (producer, error) {
	return s.connect(ctx, queue)
}

func (s *emptyServer) connect(ctx context.Context, _ string) (producer, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.addr)
	if err != nil {
		return nil, err
	}
	return &emptyProducer{conn: conn}, nil
}

type emptyProducer struct {
	conn   net.Conn
	buffer []byte
}

func (p *emptyProducer) one(_ context.Context, payload string) error {
	p.buffer = append(binary.BigEndian.AppendUint32(p.buffer[:0], uint32(len(payload))), payload...)
	if _, err := p.conn.Write(p.buffer); err != nil {
		return err
	}
	_, err := io.ReadFull(p.conn, p.buffer[:1])
	return err
}

func (p *emptyProducer) many(context.Context, []string) error { return errNoBatches }
func (p *emptyProducer) close()                               { p.conn.Close() }

// isEmptyServer reports whether startEmptyServer started this process.
func isEmptyServer() bool { return len(os.Args) == 4 && os.Args[1] == emptyServerCommand }

// runEmptyServer serves until the process is killed.
func runEmptyServer(addr, dir string) error {
	const timeout = 100 * time.Millisecond // a single member has nobody to wait for
	if err := os.MkdirAll(store.Dir(dir).Incoming(), 0o700); err != nil {
		return err
	}
	log, err := store.OpenLog(store.Options{Dir: dir, Logger: slog.New(slog.DiscardHandler), Now: time.Now})
	if err != nil {
		return err
	}
	cached, err := raft.NewLogCache(4096, log)
	if err != nil {
		return err
	}
	config := raft.DefaultConfig()
	config.LocalID, config.Logger, config.BatchApplyCh = "empty", hclog.NewNullLogger(), true
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout
	own, transport := raft.NewInmemTransport("")
	node, err := raft.NewRaft(config, noopFSM{}, cached, log, raft.NewDiscardSnapshotStore(), transport)
	if err != nil {
		return err
	}
	if err := node.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: own}}}).Error(); err != nil {
		return err
	}
	<-node.LeaderCh()
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			if err := commitRequests(node, conn); !errors.Is(err, io.EOF) {
				fmt.Fprintln(os.Stderr, err)
			}
		}()
	}
}

// commitRequests acknowledges each request of a connection once it is committed. It closes the connection after an error.
func commitRequests(node *raft.Raft, conn net.Conn) error {
	defer conn.Close()
	in, header := bufio.NewReader(conn), make([]byte, 4)
	for {
		if _, err := io.ReadFull(in, header); err != nil {
			return err
		}
		size := binary.BigEndian.Uint32(header)
		if size > maxRequestBytes {
			return fmt.Errorf("a request has %d bytes, but the limit is %d", size, maxRequestBytes)
		}
		request := make([]byte, size)
		if _, err := io.ReadFull(in, request); err != nil {
			return err
		}
		if err := node.Apply(request, 0).Error(); err != nil {
			return err
		}
		if _, err := conn.Write(header[:1]); err != nil {
			return err
		}
	}
}
