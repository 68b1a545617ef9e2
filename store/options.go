package store

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rowlock/rowlock/store/disk"
)

// DefaultReserve is the default size in bytes of a file's memory mapping. When a file outgrows its
// mapping, bbolt remaps it, which waits for all readers and blocks all writers. A large mapping
// uses only address space, not memory or disk.
const DefaultReserve = 16 << 30

// DefaultTransactionBytes is the default of Options.TransactionBytes.
const DefaultTransactionBytes = 24 << 20

// Options configure a Store or a LogStore.
type Options struct {
	// Dir is the data directory; it is created if it doesn't exist.
	Dir string
	// Logger is required.
	Logger *slog.Logger
	// Registerer receives the metrics, which Close unregisters. It may be nil.
	Registerer prometheus.Registerer
	// Watchdog detects writes that hang. It may be nil.
	Watchdog *disk.Watchdog
	// OnDamage is called when a read of the state file finds damage. It must not block, and may be
	// nil.
	OnDamage func(error)
	// OnBroken is called when damage has made bbolt panic while it held its locks. Any later use of
	// the state file may hang, so the process must exit. It must not block, and may be nil.
	OnBroken func(error)
	// Reserve is the initial size in bytes of the file's memory mapping. Zero means DefaultReserve.
	// It is reduced if the process has an address space limit. The file can grow beyond it.
	Reserve int
	// TransactionBytes is the memory for payloads, results and journal values at which a write to
	// the state file continues in another transaction. Zero means DefaultTransactionBytes.
	TransactionBytes int
	// SupportedLevel is the highest feature level to accept. Zero means task.SupportedLevel.
	SupportedLevel uint32
	// LogKind selects where the log stores its entries. OpenLog converts a log of another kind. If
	// LogKind is empty, an existing log keeps its kind and a new log uses DefaultLogKind.
	LogKind LogKind
	// Now is the clock that times operations for the metrics. It is required.
	Now func() time.Time
}

func (o Options) validate() error {
	switch {
	case o.Dir == "":
		return errors.New("store: no data directory given")
	case o.Logger == nil:
		return errors.New("store: no logger given")
	case o.Now == nil:
		return errors.New("store: no clock given")
	case o.LogKind != "" && !slices.Contains(LogKinds(), o.LogKind):
		return fmt.Errorf("store: unknown log kind %q: want one of %q", o.LogKind, LogKinds())
	case o.Reserve < 0:
		return fmt.Errorf("store: reserve of %d bytes is negative", o.Reserve)
	}
	return nil
}

func (o Options) transactionBytes() int { return cmp.Or(o.TransactionBytes, DefaultTransactionBytes) }

// reserve returns the size of the memory mapping: the configured size, limited to an eighth of the
// process's address space limit.
func (o Options) reserve() int {
	n := o.Reserve
	if n == 0 {
		n = min(DefaultReserve, math.MaxInt/4)
	}
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_AS, &limit); err == nil && limit.Cur/8 < uint64(n) {
		n = int(limit.Cur / 8)
	}
	return n
}
