package output

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
)

// Output is stored in segments, which are files of records from many tasks. Each segment has an
// index of its records. The index is in memory until the segment is sealed, and in the file
// afterward.
//
// The output of a deleted task normally stays on disk until its segment is removed. Sweep erases
// the output sooner. It overwrites each record in place with a record of zeros of the same size, so
// that no other record moves, and sets the size in the record's index entry to 0.
//
// Sweep does not hold the store's lock while it asks which tasks are gone. A segment can be removed
// meanwhile, so each step first checks that the store still has it.

// sweepPart is the number of tasks that Sweep checks at a time.
const sweepPart = 256

// Sweep overwrites the output of tasks that no longer exist. gone returns the subset of the given
// tasks that no longer exist.
func (s *Store) Sweep(
	ctx context.Context, gone func(ctx context.Context, tasks []uint64) ([]uint64, error),
) error {
	s.mu.RLock()
	all := slices.Clone(s.segments)
	s.mu.RUnlock()

	for _, segment := range all {
		tasks, err := s.tasks(segment)
		if err != nil {
			return err
		}
		for part := range slices.Chunk(tasks, sweepPart) {
			deleted, err := gone(ctx, part)
			if err != nil {
				return err
			}
			if len(deleted) == 0 {
				continue
			}

			slices.Sort(deleted)
			if err := s.erase(segment, deleted); err != nil {
				return err
			}
		}
	}
	return nil
}

// tasks returns the sorted IDs of the tasks that have records in a segment.
func (s *Store) tasks(segment *segment) (tasks []uint64, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !slices.Contains(s.segments, segment) {
		return nil, nil
	}

	err = segment.each(func(_ int, e entry) error {
		repeated := len(tasks) > 0 && tasks[len(tasks)-1] == e.task
		if segment.locatesRecord(e) && !repeated {
			tasks = append(tasks, e.task)
		}
		return nil
	})

	// The index of an unsealed segment is in file order.
	slices.Sort(tasks)
	return slices.Compact(tasks), err
}

// erase overwrites the records of tasks, which must be sorted, and marks them as erased in the
// index.
func (s *Store) erase(segment *segment, tasks []uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.segments, segment) {
		return nil
	}

	return segment.each(func(position int, e entry) error {
		_, deleted := slices.BinarySearch(tasks, e.task)
		if !deleted || !segment.locatesRecord(e) {
			return nil
		}
		if err := segment.erase(e); err != nil {
			return err
		}
		return segment.markErased(position)
	})
}

// markErased sets the size in an index entry to 0.
func (s *segment) markErased(position int) error {
	if !s.sealed {
		s.entries[position].size = 0
		return nil
	}
	zero := binary.BigEndian.AppendUint32(nil, 0)
	_, err := s.file.WriteAt(zero, s.entryOffset(position)+entryDataSizeAt)
	return err
}

// each calls fn for the entries of the index, with their positions, until fn returns an error. The
// index of a sealed segment is read in parts. After an error, fn is still called for the remaining
// entries of the current part.
func (s *segment) each(fn func(position int, e entry) error) error {
	if !s.sealed {
		for i, e := range s.entries {
			if err := fn(i, e); err != nil {
				return err
			}
		}
		return nil
	}

	for from := 0; from < s.count; from += indexPart {
		part, err := s.index(from, indexPart)
		if err != nil {
			return err
		}
		for i, e := range part {
			err = errors.Join(err, fn(from+i, e))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
