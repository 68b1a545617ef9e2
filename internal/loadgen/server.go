package loadgen

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/client"
)

// Server is the server under test.
type Server interface {
	// Client returns the client configuration, with addresses and credentials.
	Client() client.Config
	// Memory returns the process's resident memory. ok is false if it is unknown.
	Memory() (m Memory, ok bool)
	// CPU returns the processor time that the process has used. ok is false if it is unknown.
	CPU() (used time.Duration, ok bool)
	// Allocations returns the number of heap objects that the process has allocated. ok is false if
	// it is unknown.
	Allocations(ctx context.Context) (count float64, ok bool)
	// DataBytes returns the size of the data directory, or 0 if it is unknown.
	DataBytes() uint64
	// Restart stops the server gracefully, starts it again and returns the startup time. It returns
	// ErrNotOurs if the benchmark did not start the server.
	Restart(ctx context.Context) (time.Duration, error)
	// Close stops the server if the benchmark started it.
	Close() error
}

// Memory is a process's resident memory, in bytes.
type Memory struct {
	RSS, Anon, File uint64
}
