package main

import (
	"context"
	"errors"
	"strings"
)

// peer is a system that can be started.
type peer struct {
	name    string
	members int // servers that hold each task; 0: a floor, which runs no tasks
	// settings are what a reader should know of how it is set up.
	settings string
	tls      bool // start supports a host with credentials
	http     bool // the system is an httpConnector
	start    func(ctx context.Context, h *host) (system, error)
}

// matches reports whether the name contains a word in lower case.
func (p peer) matches(word string) bool { return strings.Contains(strings.ToLower(p.name), word) }

// peers are all that are measured, Rowlock first.
func peers() []peer {
	return []peer{
		rowlockPeer(1), natsPeer(1), rabbitPeer(), asynqPeer(), riverPeer(), beanstalkdPeer(),
		rowlockPeer(3), natsPeer(3),
		raftPeer(1), raftPeer(3), diskPeer(),
	}
}

// system is a peer whose servers run. The host ends them.
type system interface {
	// version of the servers.
	version() string
	// declare makes a queue.
	declare(ctx context.Context, queue string) error
	// produce returns a producer for one caller, which shares the client of its process.
	produce(ctx context.Context, queue string) (producer, error)
	// work gives each task of a queue to handle, many at once, until ctx ends, which is no error. A task is done when
	// handle has returned.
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

// producer is one caller's.
type producer interface {
	// one enqueues a task and returns when it is durable.
	one(ctx context.Context, payload string) error
	// many enqueues tasks in the way that is made for many, and returns when all are durable.
	many(ctx context.Context, payloads []string) error
	close()
}

var (
	errNoBatches = errors.New("it has no call for many tasks")
	errNoWorkers = errors.New("it runs no tasks")
)
