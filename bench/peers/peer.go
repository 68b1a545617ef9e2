package main

import (
	"context"
	"errors"
	"strings"
)

// peer describes a system under comparison, and how to start it.
type peer struct {
	name    string
	members int // the number of servers that store each task; 0 for a baseline, which runs no tasks
	// settings describes the configuration for the published table.
	settings string
	tls      bool // the peer can be measured with TLS and authentication
	http     bool // the system is an httpConnector
	// connectionsOnly marks a baseline that has no shared client, and is measured only with a connection for each caller.
	connectionsOnly bool
	start           func(ctx context.Context, h *host) (system, error)
}

// matches reports whether the peer's name contains word, which must be in lower case.
func (p peer) matches(word string) bool { return strings.Contains(strings.ToLower(p.name), word) }

// peers returns all systems under comparison, Rowlock first.
func peers() []peer {
	return []peer{
		rowlockPeer(1), natsPeer(1), rabbitPeer(), asynqPeer(), riverPeer(), beanstalkdPeer(),
		rowlockPeer(3), natsPeer(3),
		raftPeer(1), raftPeer(3), diskPeer(), emptyServerPeer(),
	}
}

// system is a running peer. The host stops its servers.
type system interface {
	// version returns the version of the servers.
	version() string
	// declare creates a queue.
	declare(ctx context.Context, queue string) error
	// produce returns a producer for one caller. All such producers share one client.
	produce(ctx context.Context, queue string) (producer, error)
	// work passes the tasks of a queue to handle, possibly concurrently, and completes each when handle returns. It returns nil when ctx is
	// done.
	work(ctx context.Context, queue string, handle func(payload string)) error
	// close closes the clients.
	close()
}

// connector is implemented by every system that runs tasks.
type connector interface {
	// connect returns a producer with a client and a connection of its own, as a separate process would have.
	connect(ctx context.Context, queue string) (producer, error)
}

// httpConnector is a system with a native HTTP API for durable enqueues.
type httpConnector interface {
	connectHTTP(ctx context.Context, queue string) (producer, error)
}

// opener is one of a system's ways to open a producer.
type opener func(ctx context.Context, queue string) (producer, error)

// producer enqueues tasks for one caller.
type producer interface {
	// one enqueues a task and returns when it is durable.
	one(ctx context.Context, payload string) error
	// many enqueues tasks with the system's batch API and returns when all are durable.
	many(ctx context.Context, payloads []string) error
	close()
}

var (
	errNoBatches = errors.New("the system has no batch API")
	errNoWorkers = errors.New("the system runs no tasks")
)
