package loadgen

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/client"
)

// Remote is an existing server that the benchmark did not start.
type Remote client.Config

// Client implements Server.
func (r Remote) Client() client.Config { return client.Config(r) }

// Memory implements Server. It is unknown for a remote server.
func (r Remote) Memory() (Memory, bool) { return Memory{}, false }

// Allocations implements Server. It reports none, because a remote server also allocates for other
// work.
func (r Remote) Allocations(context.Context) (float64, bool) { return 0, false }

// CPU implements Server. It is unknown for a remote server.
func (r Remote) CPU() (time.Duration, bool) { return 0, false }

// DataBytes implements Server. It is unknown for a remote server.
func (r Remote) DataBytes() uint64 { return 0 }

// Restart implements Server.
func (r Remote) Restart(context.Context) (time.Duration, error) { return 0, ErrNotOurs }

// Close implements Server. It does nothing.
func (r Remote) Close() error { return nil }
