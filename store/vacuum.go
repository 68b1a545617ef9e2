package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// bbolt never shrinks its file, and freed pages keep their old contents. A vacuum therefore copies
// the state file while the member keeps committing to it, and then switches to the copy:
//
//  1. blank removes the data of deleted tasks from the history (vacuum_blank.go).
//  2. copy writes each bucket to a new file (vacuum_copy.go). Meanwhile, commits record the keys
//     that they change (changedKeys), so that those can be copied again.
//  3. swap verifies the copy, and copies changed keys until few are left. It blocks commits for the
//     last ones, and renames the copy over the state file.
//  4. shrink frees the old file's space a little at a time.
//
// The vacuum shares the disk with the Raft log, so it works in small steps with pauses (pace). The
// log has a vacuum of its own, in log_vacuum.go.

// VacuumOptions configures a vacuum.
type VacuumOptions struct {
	// BytesPerSecond limits the copy rate. Zero means DefaultVacuumRate. At any rate, the vacuum
	// pauses after each step for at least as long as the step took.
	BytesPerSecond int64
	// MinFree is the number of bytes that must remain free in addition to the copy. Zero means
	// disk.DefaultMinFree or a twentieth of the file system, whichever is less.
	MinFree uint64
	// Progress is called at most five times per second. It may be nil.
	Progress func(VacuumProgress)
	// Erase makes the vacuum fail instead of keeping deleted data, such as a deleted task in a
	// damaged chunk (a record that stores several finished tasks).
	Erase bool
}

// DefaultVacuumRate is the default copy rate of a vacuum in bytes per second.
const DefaultVacuumRate = 32 << 20

// VacuumProgress describes the progress of a vacuum.
type VacuumProgress struct {
	Copied, Total int64 // in bytes; Total is an estimate
}

// VacuumResult describes a completed vacuum.
type VacuumResult struct {
	Before, After int64         // file size in bytes
	Held          time.Duration // how long the final step blocked writes
}

var (
	// ErrVacuumRuns means that a vacuum of the file is already running.
	ErrVacuumRuns = errors.New("a vacuum of this file is already running")
	// ErrVacuumBehind means that the state changes faster than it can be copied. Nothing was
	// changed.
	ErrVacuumBehind = errors.New("the file changes faster than the vacuum can copy it: retry under lighter load, or at a higher rate")
	// ErrVacuumReplaced means that the state file was replaced during the vacuum. The vacuum
	// changed nothing.
	ErrVacuumReplaced = errors.New("the file was replaced while it was vacuumed")
)

// A vacuum blocks commits for its final step once a catch-up round has copied at most vacuumTail
// keys. It gives up after vacuumRounds rounds.
const (
	vacuumTail   = 4096
	vacuumRounds = 12
)

// Vacuum replaces the state file with a copy that has no free pages, and no data of the tasks that
// earlier commits have deleted or trimmed. Commits continue during the copy and record the keys
// that they change. Those keys are copied again, the last of them with commits blocked. Views of
// the old file remain valid.
//
// A crash leaves either the complete old file or the complete new one. An error before the rename,
// such as ErrNoSpace, ErrVacuumRuns, ErrVacuumBehind, ErrVacuumReplaced, ErrCorrupt or the
// context's error, leaves the state unchanged. If the state file cannot be written, or the
// directory cannot be synced after the rename, all later commits fail, and the process must exit.
func (s *Store) Vacuum(ctx context.Context, o VacuumOptions) (VacuumResult, error) {
	if !s.vacuum.TryLock() {
		return VacuumResult{}, ErrVacuumRuns
	}
	defer s.vacuum.Unlock()

	result, err := s.vacuumFile(ctx, o)
	if err != nil {
		return VacuumResult{}, fmt.Errorf("vacuum state file: %w", err)
	}
	return result, nil
}

func (s *Store) vacuumFile(ctx context.Context, o VacuumOptions) (VacuumResult, error) {
	before := int64(s.Bytes())
	if err := s.blank(ctx, o); err != nil {
		return VacuumResult{}, err
	}

	live := int64(s.Bytes()) - int64(s.Stats().FreeAlloc) // bytes in pages that are in use
	if err := checkSpaceForCopy(string(s.dir), live, o.MinFree); err != nil {
		return VacuumResult{}, err
	}
	tmp, err := disk.MkdirTemp(s.dir.Incoming(), "vacuum")
	if err != nil {
		return VacuumResult{}, disk.NoSpace(err)
	}
	defer os.RemoveAll(tmp)

	v := &vacuum{store: s, path: filepath.Join(tmp, "state.db"), pace: newPace(o, live)}
	if err := v.run(ctx); err != nil {
		return VacuumResult{}, err
	}
	return VacuumResult{Before: before, After: int64(s.Bytes()), Held: v.held}, nil
}

// checkSpaceForCopy returns ErrNoSpace unless dir has free space for a copy of live bytes, a margin
// of a quarter, and minFree.
func checkSpaceForCopy(dir string, live int64, minFree uint64) error {
	free, total, err := disk.Space(dir)
	if err != nil {
		return fmt.Errorf("check free space of %s: %w", dir, err)
	}
	if minFree == 0 {
		minFree = min(disk.DefaultMinFree, total/20)
	}

	margin := uint64(live) / 4
	need := uint64(live) + margin + minFree
	if free >= need {
		return nil
	}

	const mib = 1 << 20
	needMiB := (need + mib - 1) / mib // rounded up
	return fmt.Errorf(
		"%w: a vacuum needs %d MiB free in %s for its copy, but only %d are available: free disk space, or use a larger disk",
		ErrNoSpace, needMiB, dir, free/mib)
}

// vacuum holds the state of one vacuum of the state file.
type vacuum struct {
	store *Store
	from  *handle   // the original file
	path  string    // path of the copy
	fresh *bbolt.DB // the copy; open only during vacuum.copy
	pace  *pace
	held  time.Duration // how long the swap blocked commits
}

// run copies the state file, switches the store to the copy, and frees the old file's space.
func (v *vacuum) run(ctx context.Context) error {
	if err := v.begin(); err != nil {
		return err
	}
	defer v.end()
	if err := v.copy(ctx); err != nil {
		return err
	}

	// The old file has no name after the swap, so it is opened for shrink now.
	old, err := disk.OpenFile(v.store.dir.State(), os.O_RDWR, 0 /* perm */)
	if err != nil {
		return err
	}
	defer old.Close()
	if err := v.swap(ctx); err != nil {
		return err
	}

	// Retire the old file only after the locks are released, because closing it unmaps it and frees
	// its pages.
	v.from.retire()
	v.shrink(ctx, old)
	return nil
}

// shrinkStep is the number of bytes of the old file to free at a time. Freeing it all at once could
// delay other fsyncs.
const shrinkStep = 64 << 20

// readerTimeout is how long shrink waits for the last view of the old file to be closed.
const readerTimeout = time.Second

// shrink truncates the unlinked old file in steps, once it has no readers. If shrink gives up, the
// remaining space is freed when the file is last closed.
func (v *vacuum) shrink(ctx context.Context, old *os.File) {
	select {
	case <-v.from.closed:
	case <-ctx.Done():
		return
	case <-time.After(readerTimeout):
		return
	}

	info, err := old.Stat()
	if err != nil {
		return
	}
	for size := info.Size() - shrinkStep; size > 0; size -= shrinkStep {
		start := v.pace.now()
		if err := old.Truncate(size); err != nil {
			return
		}
		if err := v.pace.pause(ctx, 0 /* copied */, v.pace.since(start)); err != nil {
			return
		}
	}
}

// begin makes commits record the keys that they change.
func (v *vacuum) begin() error {
	s := v.store
	s.commit.Lock()
	defer s.commit.Unlock()
	if s.failed != nil {
		return s.failed
	}

	original, err := s.current()
	if err != nil {
		return err
	}
	v.from = original
	s.changed = newChangedKeys()
	return nil
}

// end stops the recording of changed keys.
func (v *vacuum) end() {
	s := v.store
	s.commit.Lock()
	defer s.commit.Unlock()
	s.changed = nil
}

// copy creates a durable copy of the state file as of one commit. Later changes are recorded in
// Store.changed.
func (v *vacuum) copy(ctx context.Context) (err error) {
	options := unsyncedOptions() // update syncs each transaction itself
	options.PageSize = statePage
	if v.fresh, err = openBolt(v.path, options); err != nil {
		return disk.NoSpace(err)
	}
	defer func() { err = errors.Join(err, disk.NoSpace(v.fresh.Close())) }()

	for _, bucket := range dataBuckets() {
		if err := v.copyBucket(ctx, bucket); err != nil {
			return err
		}
	}
	// Without a bucket, drain copies all keys that have changed so far, and the meta bucket.
	return v.drain(ctx, "" /* bucket */, nil /* last */)
}

// catchUp copies the keys that changed during the copy and its verification, in rounds, until a
// round is small.
func (v *vacuum) catchUp(ctx context.Context, copied *bbolt.DB) error {
	for range vacuumRounds {
		if err := ctx.Err(); err != nil {
			return err
		}

		keys, view, err := v.takeChanges()
		if err != nil {
			return err
		}
		err = guard(func() error { return v.applyChanges(view.tx, copied, keys) })
		view.Close()
		if err != nil || keys.n <= vacuumTail {
			return err
		}
	}
	return ErrVacuumBehind
}

// swap verifies the copy and lets it catch up. It then blocks commits, copies the last changes, and
// renames the copy over the state file.
func (v *vacuum) swap(ctx context.Context) (err error) {
	s := v.store
	copied, _, _, err := s.openFile(v.path)
	if err != nil {
		return err
	}
	installed := false
	defer func() {
		if err != nil && !installed {
			copied.retire()
		}
	}()
	if err := v.catchUp(ctx, copied.db); err != nil {
		return err
	}

	s.commit.Lock()
	defer s.commit.Unlock()
	start := s.options.Now()
	if err := v.checkCanSwap(); err != nil {
		return err
	}
	stopWatchdog := s.options.Watchdog.Start("vacuum state file")
	defer stopWatchdog()

	applyLastChanges := func(tx *bbolt.Tx) error { return v.applyChanges(tx, copied.db, s.changed) }
	if err := guard(func() error { return v.from.db.View(applyLastChanges) }); err != nil {
		return err
	}
	if err := os.Rename(v.path, s.dir.State()); err != nil {
		return err
	}

	s.mu.Lock()
	s.handle = copied
	s.mu.Unlock()
	installed = true

	// If this sync fails, it is unknown which of the two files would survive a crash.
	if err := disk.Sync(filepath.Dir(s.dir.State())); err != nil {
		s.failed = err
		return err
	}
	v.held = s.options.Now().Sub(start)
	return nil
}

// checkCanSwap returns an error unless the store still uses the original file, and all changes to
// that file have been recorded. The caller holds the commit lock.
func (v *vacuum) checkCanSwap() error {
	s := v.store
	if s.failed != nil {
		return s.failed
	}
	if current, err := s.current(); err != nil || current != v.from {
		return errors.Join(ErrVacuumReplaced, err)
	}
	if s.changed.full {
		return ErrVacuumBehind
	}
	return nil
}

// pace throttles a vacuum and reports its progress.
type pace struct {
	rate       int64 // in bytes per second
	now        func() time.Time
	progress   func(VacuumProgress) // may be nil
	copied     int64                // bytes copied so far
	total      int64                // estimate of the bytes to copy
	reportedAt time.Time            // when progress was last called
	step       func()               // test hook, called by each pause; may be nil
}

func newPace(o VacuumOptions, total int64) *pace {
	p := &pace{rate: o.BytesPerSecond, now: time.Now, progress: o.Progress, total: max(total, 1)}
	if p.rate <= 0 {
		p.rate = DefaultVacuumRate
	}
	return p
}

// since returns the time that has passed since start.
func (p *pace) since(start time.Time) time.Duration { return p.now().Sub(start) }

// pause waits after a step that copied some bytes in the given time. It waits long enough to meet
// the rate limit, and at least as long as the step took.
func (p *pace) pause(ctx context.Context, copied int64, took time.Duration) error {
	p.copied += copied
	if p.step != nil {
		p.step()
	}
	p.report()

	// The time that the step should take at the rate limit is capped, so that it fits a Duration.
	nanoseconds := float64(copied) / float64(p.rate) * float64(time.Second)
	allotted := time.Duration(min(nanoseconds, math.MaxInt64/2))

	timer := time.NewTimer(max(allotted-took, took))
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}

// report calls the progress function, unless it has been called recently.
func (p *pace) report() {
	const interval = 200 * time.Millisecond
	if p.progress == nil || p.since(p.reportedAt) < interval {
		return
	}
	p.reportedAt = p.now()
	p.progress(VacuumProgress{Copied: p.copied, Total: max(p.total, p.copied)})
}

// changedKeys is the set of keys that commits have written or deleted during a vacuum, which must
// copy them again.
type changedKeys struct {
	keys map[string]map[string]struct{} // by bucket
	n    int                            // number of keys in all buckets
	full bool                           // maxChangedKeys was exceeded, which fails the vacuum
}

// maxChangedKeys is the maximum size of a changedKeys set. Each key takes about 80 bytes.
const maxChangedKeys = 1 << 20

func newChangedKeys() *changedKeys { return &changedKeys{keys: map[string]map[string]struct{}{}} }

// add adds a key to the set. It does nothing if c is nil, as it is while no vacuum is running.
func (c *changedKeys) add(bucket string, key []byte) {
	if c == nil || c.full {
		return
	}
	if c.n >= maxChangedKeys {
		c.full = true
		c.keys = nil
		return
	}

	set := c.keys[bucket]
	if set == nil {
		set = map[string]struct{}{}
		c.keys[bucket] = set
	}
	if _, ok := set[string(key)]; !ok {
		set[string(key)] = struct{}{}
		c.n++
	}
}

// sorted returns the keys of a bucket in order, up to and including last. If last is nil, it
// returns all of them.
func (c *changedKeys) sorted(bucket string, last []byte) [][]byte {
	keys := make([][]byte, 0, len(c.keys[bucket]))
	for changed := range c.keys[bucket] {
		key := []byte(changed)
		if last == nil || bytes.Compare(key, last) <= 0 {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}
