package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// baseline is embedded in systems that only store tasks and run none. They show the limits of the components from which a server is built.
type baseline struct{}

func (baseline) declare(context.Context, string) error            { return nil }
func (baseline) work(context.Context, string, func(string)) error { return errNoWorkers }

// disk appends to a file with group commit: appends that arrive during a write are combined into the next write.
type disk struct {
	baseline
	file    *os.File
	writing sync.Mutex // held during a write and its sync
	mu      sync.Mutex // guards next and its text
	next    *writeGroup
}

// writeGroup is the data of several callers that is written together.
type writeGroup struct {
	text []byte
	done bool // done and err are guarded by disk.writing
	err  error
}

func diskPeer() peer {
	return peer{
		name: "fdatasync alone", settings: "one file, with one append and fdatasync for all waiting callers",
		start: func(_ context.Context, h *host) (system, error) {
			file, err := os.Create(filepath.Join(h.dir, "file"))
			return &disk{file: file, next: &writeGroup{}}, err
		},
	}
}

func (s *disk) version() string                                   { return "" }
func (s *disk) close()                                            { s.file.Close() }
func (s *disk) produce(context.Context, string) (producer, error) { return diskProducer{s}, nil }

// append adds text to the file, and returns when it is durable.
func (s *disk) append(text string) error {
	s.mu.Lock()
	group := s.next
	group.text = append(group.text, text...)
	s.mu.Unlock()
	s.writing.Lock()
	defer s.writing.Unlock()
	if group.done { // another caller wrote this group
		return group.err
	}
	s.mu.Lock()
	s.next = &writeGroup{}
	s.mu.Unlock()
	group.done = true
	if _, group.err = s.file.Write(group.text); group.err == nil {
		group.err = syscall.Fdatasync(int(s.file.Fd()))
	}
	return group.err
}

type diskProducer struct{ disk *disk }

func (p diskProducer) one(_ context.Context, payload string) error { return p.disk.append(payload) }
func (p diskProducer) many(_ context.Context, payloads []string) error {
	return p.disk.append(strings.Join(payloads, ""))
}
func (diskProducer) close() {}

// raftCluster is an in-process cluster of hashicorp/raft with raft-boltdb and a state machine that does nothing.
type raftCluster struct {
	baseline
	nodes  []*raft.Raft
	stores []*raftboltdb.BoltStore
	leader *raft.Raft
}

func raftPeer(members int) peer {
	return peer{
		name: "hashicorp/raft alone" + membersSuffix(members), settings: "with raft-boltdb, in the callers' process; a batch is one log entry",
		start: func(ctx context.Context, h *host) (system, error) { return startRaft(ctx, h, members) },
	}
}

func startRaft(ctx context.Context, h *host, members int) (_ system, err error) {
	ports, err := h.ports(members)
	if err != nil {
		return nil, err
	}
	var all raft.Configuration
	for _, port := range ports {
		all.Servers = append(all.Servers, raft.Server{ID: raft.ServerID(address(port)), Address: raft.ServerAddress(address(port))})
	}
	s := &raftCluster{}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	for _, server := range all.Servers {
		if err := s.add(h, server, all); err != nil {
			return nil, err
		}
	}
	return s, h.await(ctx, func(context.Context) error {
		for _, node := range s.nodes {
			if node.State() == raft.Leader {
				s.leader = node
				return node.Barrier(time.Second).Error()
			}
		}
		return errors.New("no leader yet")
	})
}

// add starts a member.
func (s *raftCluster) add(h *host, server raft.Server, all raft.Configuration) error {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(h.dir, strings.ReplaceAll(string(server.ID), ":", "-")),
		BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
	})
	if err != nil {
		return err
	}
	s.stores = append(s.stores, store)
	transport, err := raft.NewTCPTransport(string(server.Address), nil, len(all.Servers), time.Minute, io.Discard)
	if err != nil {
		return err
	}
	config := raft.DefaultConfig()
	config.LocalID, config.Logger, config.BatchApplyCh = server.ID, hclog.NewNullLogger(), true
	node, err := raft.NewRaft(config, noopFSM{}, store, store, raft.NewDiscardSnapshotStore(), transport)
	if err != nil {
		return errors.Join(err, transport.Close())
	}
	s.nodes = append(s.nodes, node)
	return node.BootstrapCluster(all).Error()
}

func (s *raftCluster) version() string { return moduleVersion("github.com/hashicorp/raft") }

func (s *raftCluster) close() {
	for _, node := range s.nodes {
		_ = node.Shutdown().Error() // the data is discarded anyway
	}
	for _, store := range s.stores {
		_ = store.Close()
	}
}

func (s *raftCluster) produce(context.Context, string) (producer, error) {
	return raftProducer{s.leader}, nil
}

type raftProducer struct{ leader *raft.Raft }

func (p raftProducer) one(_ context.Context, payload string) error {
	return p.leader.Apply([]byte(payload), 0).Error()
}

func (p raftProducer) many(ctx context.Context, payloads []string) error {
	return p.one(ctx, strings.Join(payloads, ""))
}

func (raftProducer) close() {}

// noopFSM is a state machine without state.
type noopFSM struct{}

// Apply implements raft.FSM.
func (noopFSM) Apply(*raft.Log) any { return nil }

// Snapshot implements raft.FSM.
func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return noopFSM{}, nil }

// Restore implements raft.FSM.
func (noopFSM) Restore(from io.ReadCloser) error { return from.Close() }

// Persist implements raft.FSMSnapshot.
func (noopFSM) Persist(sink raft.SnapshotSink) error { return sink.Close() }

// Release implements raft.FSMSnapshot.
func (noopFSM) Release() {}
