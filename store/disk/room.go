package disk

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"
)

// DefaultMinFree is the default reserve in bytes: the free space that is kept for completions, the
// log and checkpoints when the disk fills up. The default is reduced to 5% of the file system if
// that is less.
const DefaultMinFree = 256 << 20

// statfsMaxAge is how long a measurement of the free space is cached.
const statfsMaxAge = 200 * time.Millisecond

// NoRoomError reports how much space is free and how much is needed. It matches ErrNoSpace.
type NoRoomError struct {
	Path   string
	Free   uint64 // bytes available to this process
	Needed uint64
	For    string // what the space is needed for; empty for new tasks
}

// Error returns a message with the path and both sizes.
func (e *NoRoomError) Error() string {
	what := cmp.Or(e.For, "new tasks are accepted")
	return fmt.Sprintf("no space left: %s has %d MiB free and needs %d MiB before %s", e.Path, e.Free>>20, (e.Needed+1<<20-1)>>20, what)
}

// ErrRoomOwed means that admitted writes have reserved the remaining free space. The request can be
// retried after they are written.
var ErrRoomOwed = errors.New("the disk is busy with earlier writes")

// Is reports whether target is ErrNoSpace.
func (e *NoRoomError) Is(target error) bool { return target == ErrNoSpace }

// Room guards the free space of a data directory. It rejects new tasks that would leave less than a
// reserve free, so that operations that free space, such as completions and retention, can
// continue. To avoid flapping, it accepts tasks again only when the free space is an eighth above
// the reserve.
type Room struct {
	dir     string
	minFree uint64
	now     func() time.Time
	statfs  func(dir string) (free, total uint64, err error)

	mu        sync.Mutex // guards the fields below
	checkedAt time.Time
	free      uint64 // free bytes at checkedAt
	total     uint64
	failed    error  // error of the last measurement
	owed      uint64 // bytes admitted but not yet written at checkedAt
	admitted  uint64 // bytes admitted since checkedAt
	full      bool
	low       bool
}

// NewRoom returns a Room for the file system of dir. minFree is the reserve in bytes. If it is 0,
// see DefaultMinFree.
func NewRoom(dir string, minFree uint64, now func() time.Time) *Room {
	return &Room{dir: dir, minFree: minFree, now: now, statfs: Space}
}

// writesPerByte is the disk space that one byte of a new task needs, in half bytes: one byte in the
// log, and one and a half in the state file, whose pages are never full.
const writesPerByte = 5

// Admit reserves disk space for size bytes of new tasks. owed is the space in bytes that earlier
// admitted writes still need. Admit returns a *NoRoomError if the disk is too full, ErrRoomOwed if
// the tasks do not fit together with earlier writes, or the error from measuring the free space.
//
// Invariant: all admitted tasks can be written to the log and then to the state file without using
// the reserve. The measurement of the free space is cached. Admit therefore subtracts the space
// that was owed at the time of the measurement and everything admitted since, even if some of it
// has been written by now.
func (r *Room) Admit(size int, owed uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refresh() {
		r.owed = owed
	}
	if r.failed != nil {
		return r.failed
	}
	need := r.reserve(r.total)
	if r.full {
		need += need / 8
	}
	need += uint64(size) * writesPerByte / 2
	r.full = r.free < need
	if r.full {
		return &NoRoomError{Path: r.dir, Free: r.free, Needed: need}
	}
	if r.free < need+r.owed+r.admitted*writesPerByte/2 {
		return ErrRoomOwed
	}
	r.admitted += uint64(size)
	return nil
}

// reserve returns the number of bytes to keep free on a file system of total bytes.
func (r *Room) reserve(total uint64) uint64 {
	if r.minFree != 0 {
		return r.minFree
	}
	return min(DefaultMinFree, total/20)
}

// Fits checks that a file of size bytes would leave the reserve free. If not, it returns a
// *NoRoomError with For set to what. It also returns an error if the free space cannot be measured.
func (r *Room) Fits(size uint64, what string) error {
	free, total, err := r.statfs(r.dir)
	if err != nil {
		return fmt.Errorf("check free space of %s: %w", r.dir, err)
	}
	if need := size + r.reserve(total); free < need {
		return &NoRoomError{Path: r.dir, Free: free, Needed: need, For: what}
	}
	return nil
}

// Free returns a recent measurement of the free bytes. It reports false if the measurement failed.
func (r *Room) Free() (uint64, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if age := r.now().Sub(r.checkedAt); r.checkedAt.IsZero() || age < 0 || age >= statfsMaxAge {
		free, _, err := r.statfs(r.dir)
		return free, err == nil
	}
	return r.free, r.failed == nil
}

// Space returns the bytes available to this process, the size of the file system, and the reserve.
// It returns zeros if they cannot be measured.
func (r *Room) Space() (free, total, reserve uint64) {
	free, total, err := r.statfs(r.dir)
	if err != nil {
		return 0, 0, 0
	}
	return free, total, r.reserve(total)
}

// Short returns the error with which new tasks are rejected for lack of space, or nil if they are
// accepted.
func (r *Room) Short() error {
	free, total, err := r.statfs(r.dir)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		need := r.reserve(total)
		if r.full {
			need += need / 8
		}
		r.full = free < need
		if r.full {
			return &NoRoomError{Path: r.dir, Free: free, Needed: need}
		}
	}
	return nil
}

// Low is an early warning of Short. It returns an error once the free space falls below 1.25 times
// the reserve, and until it recovers to about 1.56 times. This lets a member with more space take
// over as leader before this one rejects tasks.
func (r *Room) Low() error {
	free, total, err := r.statfs(r.dir)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		need := r.reserve(total)
		if r.low {
			need += need / 4
		}
		need += need / 4
		r.low = free < need
		if r.low {
			return &NoRoomError{Path: r.dir, Free: free, Needed: need, For: "it is eligible for leadership"}
		}
	}
	return nil
}

// refresh measures the free space unless the last measurement is recent, and reports whether it
// did. The caller must hold r.mu.
func (r *Room) refresh() bool {
	now := r.now()
	if age := now.Sub(r.checkedAt); !r.checkedAt.IsZero() && age >= 0 && age < statfsMaxAge {
		return false
	}
	r.checkedAt = now
	r.admitted = 0
	r.free, r.total, r.failed = r.statfs(r.dir)
	if r.failed != nil {
		r.failed = fmt.Errorf("check free space of %s: %w", r.dir, r.failed)
	}
	return true
}
