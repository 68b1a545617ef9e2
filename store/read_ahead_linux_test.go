package store

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/task"
)

const coldQueues, coldTasks = 5, 15_000

// coldHistory writes a history in which each checkpoint adds perChunk tasks to each queue, and returns its data directory. The directory
// is not in TMPDIR, which may be in memory.
func coldHistory(t *testing.T, perChunk int) string {
	dir, err := os.MkdirTemp("/var/tmp", "rowlock-test-") //nolint:usetesting // see above
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	d := &driver{t: t, m: task.NewMachine(), s: openTest(t, dir)}
	d.s.handle.db.NoSync = true
	d.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	for done := 0; done < coldTasks; done += perChunk * coldQueues {
		enqueue, cancel := &task.Enqueue{}, &task.Cancel{}
		for i := range perChunk * coldQueues {
			enqueue.Tasks = append(enqueue.Tasks, task.NewTask{Queue: fmt.Sprint("q", i%coldQueues), Payload: bytes.Repeat([]byte{'p'}, 550)})
		}
		for _, item := range d.apply(enqueue).Items {
			cancel.IDs = append(cancel.IDs, item.ID)
		}
		d.apply(cancel)
		d.checkpoint(0)
	}
	must(t, d.s.Close())
	return dir
}

func mapping(v *View) []byte {
	return newCursor(v.tx.Bucket([]byte(bucketMeta)), passValues, false).ahead.File
}

// cachedPages returns how many pages of the state file are in memory.
func cachedPages(t *testing.T, v *View) (n int64) {
	file := mapping(v)
	flags := make([]byte, len(file)/os.Getpagesize()+1)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&file[0])), uintptr(len(file)), uintptr(unsafe.Pointer(&flags[0])))
	if errno != 0 {
		t.Fatal(errno)
	}
	for _, f := range flags {
		n += int64(f & 1)
	}
	return n
}

// coldCost runs read on a store whose file is not cached. It returns how often read waited for the disk, and how many 4 KiB pages it read.
// Without read-ahead, the two are equal.
func coldCost(t *testing.T, dir string, read func(s *Store, v *View)) (waits, pages int64) {
	t.Helper()
	s := openTest(t, dir)
	defer s.Close()
	v := viewTest(t, s)
	defer v.Close()
	must(t, unix.Madvise(mapping(v), unix.MADV_DONTNEED))
	evictFile(t, s.dir.State())

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Rusage
	must(t, unix.Getrusage(unix.RUSAGE_THREAD, &before))
	read(s, v)
	must(t, unix.Getrusage(unix.RUSAGE_THREAD, &after))
	if after.Inblock == before.Inblock {
		t.Skip("/var/tmp is not on a disk whose reads the kernel counts")
	}
	return int64(after.Majflt - before.Majflt), int64(after.Inblock-before.Inblock) / 8 //nolint:unconvert // 32 bits on some platforms
}

// inSteps passes over one queue as a scan does, with a new cursor for each step.
func inSteps(backwards bool, step func(from, before uint64)) {
	const length, size = coldTasks / coldQueues, 256
	for done := uint64(0); done < length; done += size {
		end := min(done+size, length)
		if backwards {
			step(1+length-end, 1+length-done)
		} else {
			step(1+done, 1+end)
		}
	}
}

func TestPassesReadAhead(t *testing.T) {
	rejectAll := Prefilter{Payload: func(_, _ []byte) bool { return false }}
	for name, c := range map[string]struct {
		perChunk int
		gain     int64 // at least this many pages are read for each wait
		excess   int64 // a pass over one queue reads at most this many times its share of the file
	}{
		"full chunks": {1000, 8, 2},
		"slow queues": {6, 3, 4},
	} {
		t.Run(name, func(t *testing.T) {
			dir := coldHistory(t, c.perChunk)
			filePages := int64(fileSize(Dir(dir).State())) / 4096
			for name, read := range map[string]func(*Store, *View){
				"oldest first": func(_ *Store, v *View) {
					inSteps(false, func(from, before uint64) { v.FinishedFrom(2, from, int(before-from)) })
				},
				"newest first": func(_ *Store, v *View) {
					inSteps(true, func(from, before uint64) { v.FinishedBefore(2, before, from, math.MaxInt) })
				},
				"search": func(_ *Store, v *View) {
					inSteps(true, func(from, before uint64) { v.Sift(2, from, before, rejectAll) })
				},
			} {
				waits, pages := coldCost(t, dir, read)
				if waits*c.gain > pages || pages > c.excess*filePages/coldQueues {
					t.Errorf("%s: one queue of a file of %d pages read %d pages with %d waits", name, filePages, pages, waits)
				}
			}

			whole := func(name string, read func(*Store, *View)) {
				waits, pages := coldCost(t, dir, read)
				if waits*c.gain > pages {
					t.Errorf("%s: read %d pages with %d waits", name, pages, waits)
				}
			}
			whole("verify", func(_ *Store, v *View) { must(t, verify(v.tx)) })
			whole("check", func(_ *Store, v *View) { must(t, newCheck(t.Context(), CheckOptions{}).records("state.db", v.tx)) })
			whole("vacuum", func(s *Store, v *View) {
				v.Close()
				_, err := s.Vacuum(t.Context(), unthrottled(nil))
				must(t, err)
			})
		})
	}
}

func TestReadsThatNeedLittleReadLittle(t *testing.T) {
	dir := coldHistory(t, 1000)
	queuePages := int64(fileSize(Dir(dir).State())) / 4096 / coldQueues

	byRecord := Prefilter{Record: func([]byte) bool { return false }}
	_, pages := coldCost(t, dir, func(_ *Store, v *View) {
		inSteps(true, func(from, before uint64) { v.Sift(2, from, before, byRecord) })
	})
	if pages > queuePages/2 {
		t.Errorf("a pass over the records read %d of %d pages", pages, queuePages)
	}

	// The thread's reads also include file system metadata, so this comparison counts the file's own pages.
	waits, _ := coldCost(t, dir, func(_ *Store, v *View) {
		before := cachedPages(t, v)
		if _, ok, err := v.Finished(coldTasks / 2); !ok || err != nil {
			t.Errorf("lookup: got %t, %v", ok, err)
		}
		pages = cachedPages(t, v) - before
	})
	// A busy machine can count a fault or two less than there were. Reading ahead adds far more pages.
	if pages > waits+2 {
		t.Errorf("a lookup by ID read %d pages, but used only %d", pages, waits)
	}

	waits, _ = coldCost(t, dir, func(s *Store, _ *View) { must(t, s.blank(t.Context(), unthrottled(nil))) })
	if waits > 10*coldQueues {
		t.Errorf("blanking of a history without deleted tasks waited %d times", waits)
	}
}
