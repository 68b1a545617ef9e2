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

// ErrPinned means that Reclaim cannot run because an old view may still read freed pages. It can be
// retried after the view is closed.
var ErrPinned = errors.New("the state file's free pages are still being read: retry later")

const (
	// reclaimPages is the number of pages that Reclaim examines per step, with commits blocked.
	// reclaimRest is the pause between steps.
	reclaimPages = 4096
	reclaimRest  = 5 * time.Millisecond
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
	before := s.Allocated()
	for from, tries := 2, 0; from > 0; { // skip the two meta pages
		next, err := s.reclaim(from)
		switch {
		case errors.Is(err, ErrPinned) && tries < reclaimTries:
			tries++
		case err != nil:
			return 0, fmt.Errorf("release free pages: %w", err)
		default:
			from = next
			tries = 0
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
	var info syscall.Stat_t
	if err := syscall.Stat(s.dir.State(), &info); err != nil {
		return 0
	}
	return info.Blocks * 512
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
	file, err := disk.OpenFile(s.dir.State(), os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	err = guard(func() error {
		tx, err := h.db.Begin(true)
		if err != nil {
			return err
		}
		if err := tx.Rollback(); err != nil { // updates the statistics
			return err
		}
		if h.db.Stats().PendingPageN > 0 {
			return ErrPinned
		}
		if tx, err = h.db.Begin(true); err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // the transaction changed nothing
		next, err = punchFreePages(tx, file, from)
		return err
	})
	return next, err
}

// punchFreePages punches holes for the free pages among reclaimPages pages, starting at page from.
// Its result is that of reclaim.
func punchFreePages(tx *bbolt.Tx, file *os.File, from int) (next int, err error) {
	size := int64(tx.DB().Info().PageSize)
	free := -1 // first page of the current run of free pages, or -1
	end := func(at int) {
		if free >= 0 {
			punchHole(file, int64(free)*size, int64(at)*size)
		}
		free = -1
	}
	at := from
	for at < from+reclaimPages {
		page, err := tx.Page(at)
		if err != nil {
			return 0, err
		}
		if page == nil { // past the last page
			end(at)
			return 0, nil
		}
		if page.Type == "free" {
			if free < 0 {
				free = at
			}
			at++
			continue
		}
		end(at)
		at += 1 + page.OverflowCount
	}
	end(min(at, from+reclaimPages))
	return at, nil
}
