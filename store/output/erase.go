package output

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
)

// sweepPart is the number of tasks that Sweep checks at a time.
const sweepPart = 256

// Sweep overwrites the output of tasks that no longer exist. gone returns the subset of the given
// tasks that no longer exist.
func (s *Store) Sweep(ctx context.Context, gone func(ctx context.Context, tasks []uint64) ([]uint64, error)) error {
	s.mu.RLock()
	all := slices.Clone(s.segments)
	s.mu.RUnlock()
	for _, segment := range all {
		tasks, err := s.tasks(segment)
		if err != nil {
			return err
		}
		for part := range slices.Chunk(tasks, sweepPart) {
			erased, err := gone(ctx, part)
			if err != nil {
				return err
			}
			if len(erased) == 0 {
				continue
			}
			slices.Sort(erased)
			if err := s.erase(segment, erased); err != nil {
				return err
			}
		}
	}
	return nil
}

// tasks returns the sorted IDs of the tasks that have records in a segment.
func (s *Store) tasks(in *segment) (tasks []uint64, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !slices.Contains(s.segments, in) { // the segment has been removed
		return nil, nil
	}
	err = in.each(func(_ int, e entry) error {
		if in.holds(e) && (len(tasks) == 0 || tasks[len(tasks)-1] != e.task) {
			tasks = append(tasks, e.task)
		}
		return nil
	})
	slices.Sort(tasks)
	return slices.Compact(tasks), err
}

// erase overwrites the records of tasks, which must be sorted, and marks them as erased in the index.
func (s *Store) erase(in *segment, tasks []uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.segments, in) {
		return nil
	}
	return in.each(func(i int, e entry) error {
		if _, of := slices.BinarySearch(tasks, e.task); !of || !in.holds(e) {
			return nil
		}
		if err := in.erase(e); err != nil {
			return err
		}
		if !in.sealed {
			in.entries[i].size = 0
			return nil
		}
		_, err := in.file.WriteAt(binary.BigEndian.AppendUint32(nil, 0), in.end+int64(i)*entrySize+entrySize-4)
		return err
	})
}

// each calls fn for all entries of the index.
func (s *segment) each(fn func(i int, e entry) error) error {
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
