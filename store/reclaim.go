package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// bbolt keeps the pages that it has freed for reuse, so the state file never shrinks by itself.
// Reclaim punches holes where those pages are: the file system takes their blocks back, and the
// file keeps its length. Vacuum (vacuum.go) shortens the file, but needs space for a copy.

// ErrPinned means that Reclaim cannot run because an old view, which is a read-only snapshot of the
// state file, may still read freed pages. Reclaim can be retried after the view is closed.
var ErrPinned = errors.New("the state file's free pages are still being read: retry later")

const (
	// reclaimPages is the number of pages that Reclaim examines per step, with commits blocked.
	reclaimPages = 4096
	// reclaimRest is the pause between steps, during which commits can run.
	reclaimRest = 5 * time.Millisecond
	// reclaimTries is the number of times that Reclaim retries a step that failed with ErrPinned.
	reclaimTries = 100
)

// Reclaim returns the disk blocks of the state file's free pages to the file system by punching
// holes, and returns the number of bytes freed. Unlike Vacuum, it needs no free space and so works
// on a full disk, but it neither shortens nor defragments the file. It does nothing if the file
// system cannot punch holes.
//
// A crash at any point is safe, because no committed state refers to a free page.
func (s *Store) Reclaim(ctx context.Context) (int64, error) {
	const firstDataPage = 2 // after bbolt's two meta pages
	before := s.Allocated()

	from := firstDataPage
	retries := 0
	for from > 0 { // a step returns 0 at the end of the file
		next, err := s.reclaim(from)
		switch {
		case errors.Is(err, ErrPinned) && retries < reclaimTries:
			retries++
		case err != nil:
			return 0, fmt.Errorf("release free pages: %w", err)
		default:
			from = next
			retries = 0
		}

		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-time.After(reclaimRest):
		}
	}
	return max(before-s.Allocated(), 0), nil
}

// Allocated returns the disk space that the state file occupies in bytes. It is less than the
// file's size if the file has holes.
func (s *Store) Allocated() int64 {
	const blockSize = 512 // the unit of Stat_t.Blocks
	var info syscall.Stat_t
	if err := syscall.Stat(s.dir.State(), &info); err != nil {
		return 0
	}
	return info.Blocks * blockSize
}

// reclaim punches holes for the free pages among reclaimPages pages, starting at page from. It
// returns the page at which to continue, or 0 at the end of the file.
//
// bbolt also reports a page as free while it is pending, which means that a commit freed it but an
// open view may still read it. Punching such a page would corrupt the view. reclaim therefore holds
// the commit lock, so that no more pages are freed, and begins a write transaction, which releases
// the pending pages that no view needs. It proceeds only if no pending pages remain.
func (s *Store) reclaim(from int) (next int, err error) {
	s.commit.Lock()
	defer s.commit.Unlock()
	if s.failed != nil {
		return 0, s.failed
	}

	h, err := s.use()
	if err != nil {
		return 0, err
	}
	defer h.release()
	file, err := disk.OpenFile(s.dir.State(), os.O_RDWR, 0 /* perm */)
	if err != nil {
		return 0, err
	}
	defer file.Close()

	err = guard(func() error {
		if err := releasePendingPages(h.db); err != nil {
			return err
		}
		tx, err := h.db.Begin(true /* writable */)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // the transaction changed nothing

		next, err = punchFreePages(tx, file, from)
		return err
	})
	return next, err
}

// releasePendingPages makes bbolt release the pending pages that no view needs, and returns
// ErrPinned if any remain.
func releasePendingPages(db *bbolt.DB) error {
	// The start of a write transaction releases the pages, and its end updates the statistics.
	tx, err := db.Begin(true /* writable */)
	if err != nil {
		return err
	}
	if err := tx.Rollback(); err != nil {
		return err
	}

	if db.Stats().PendingPageN > 0 {
		return ErrPinned
	}
	return nil
}

// punchFreePages punches holes for the free pages among reclaimPages pages, starting at page from.
// It returns the page at which to continue, or 0 at the end of the file.
func punchFreePages(tx *bbolt.Tx, file *os.File, from int) (next int, err error) {
	pageSize := int64(tx.DB().Info().PageSize)
	punch := func(first, end int) {
		if first < end {
			punchHole(file, int64(first)*pageSize, int64(end)*pageSize)
		}
	}

	// Invariant: the pages in [firstFree, at) are free. They become one hole when their run ends.
	firstFree := from
	at := from
	for at < from+reclaimPages {
		page, err := tx.Page(at)
		if err != nil {
			return 0, err
		}

		switch {
		case page == nil: // past the last page
			punch(firstFree, at)
			return 0, nil
		case page.Type == "free":
			at++
		default:
			punch(firstFree, at)
			at += 1 + page.OverflowCount
			firstFree = at
		}
	}
	punch(firstFree, at)
	return at, nil
}
