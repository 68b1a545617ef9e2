package store

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// fill commits a few sample checkpoints.
func fill(t *testing.T, s *Store, steps uint64) *model {
	t.Helper()
	m := newModel()
	for step := range steps {
		cp, pos := m.sampleCheckpoint(step)
		must(t, s.Commit(cp, pos))
	}
	return m
}

// stream writes the image of v to a new temporary file of the store to, and returns its path.
func stream(t *testing.T, v *View, to *Store) string {
	t.Helper()
	f, err := to.CreateImage()
	must(t, err)
	defer f.Close()
	n, err := v.WriteTo(f)
	must(t, err)
	if info, err := f.Stat(); err != nil || n != v.Size() || info.Size() != n {
		t.Errorf("%d bytes were written, want %d, %v", n, v.Size(), err)
	}
	return f.Name()
}

func TestReplace(t *testing.T) {
	from, dir := openTest(t, t.TempDir()), t.TempDir()
	to := openTest(t, dir)
	want, old := fill(t, from, 3), fill(t, to, 2)

	image := viewTest(t, from)
	cp, pos := want.clone().sampleCheckpoint(3)
	must(t, from.Commit(cp, pos)) // not part of the image
	path := stream(t, image, to)
	got, err := PrepareImage(path)
	if err != nil || !samePosition(got, want.position) {
		t.Fatalf("prepare: %+v, %v", got, err)
	}

	reader := viewTest(t, to)
	must(t, to.Replace(path))
	must(t, want.compare(to))
	if n := len(old.tasks); n == len(want.tasks) {
		t.Fatalf("the samples are the same")
	}
	must(t, old.compareLive(reader)) // the open view still sees the old state
	reader.Close()

	cp, pos = want.sampleCheckpoint(3)
	must(t, to.Commit(cp, pos))
	must(t, want.compare(to))
	must(t, to.Close())
	must(t, want.compare(openTest(t, dir)))
}

// TestDamagedImageIsRejected checks that damaged images are rejected and leave the store unchanged.
func TestDamagedImageIsRejected(t *testing.T) {
	from, to := openTest(t, t.TempDir()), openTest(t, t.TempDir())
	fill(t, from, 3)
	want := fill(t, to, 2)
	whole, err := os.ReadFile(stream(t, viewTest(t, from), to))
	must(t, err)
	// Change every occurrence, because some are on free pages, which are not verified.
	flipped := bytes.ReplaceAll(whole, []byte("record of kind"), []byte("record of kinD"))
	payload := bytes.ReplaceAll(whole, []byte("outside "), []byte("Outside "))
	for name, c := range map[string]struct {
		image   []byte
		replace bool // whether Replace, which verifies less than PrepareImage, also rejects it
	}{
		"empty": {nil, true}, "short": {whole[:len(whole)-4096], true}, "flipped record": {flipped, false}, "flipped payload": {payload, false},
	} {
		t.Run(name, func(t *testing.T) {
			f, err := to.CreateImage()
			must(t, err)
			_, err = f.Write(c.image)
			must(t, errors.Join(err, f.Close()))
			if _, err := PrepareImage(f.Name()); !errors.Is(err, ErrCorrupt) {
				t.Errorf("prepare: got %v, want ErrCorrupt", err)
			}
			if !c.replace {
				return
			}
			if err := to.Replace(f.Name()); !errors.Is(err, ErrCorrupt) {
				t.Errorf("replace: got %v, want ErrCorrupt", err)
			}
			must(t, want.compare(to))
		})
	}
	must(t, to.Commit(&task.Checkpoint{}, want.position))
}

// TestOpenRemovesIncompleteImages checks that Open removes an image that was not completely received.
func TestOpenRemovesIncompleteImages(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir)
	f, err := s.CreateImage()
	must(t, err)
	must(t, f.Close())
	must(t, s.Close())
	openTest(t, dir)
	if there, err := exists(f.Name()); there || err != nil {
		t.Errorf("the image is still there: %v", err)
	}
}

// TestMoveImageKeepsClusterRecords puts a cluster's own tokens and audit log into a restored state. It calls MoveImage twice, as a member
// does after a crash.
func TestMoveImageKeepsClusterRecords(t *testing.T) {
	record := func(space task.DocumentSpace, name, value string) task.Record {
		return task.Record{Kind: task.KindDocument, Key: append([]byte{byte(space)}, name...), Value: []byte(value)}
	}
	audit := task.Record{Kind: task.KindAudit, Key: []byte("12345678"), Value: []byte("done")}
	for name, c := range map[string]struct{ had, kept, want []task.Record }{
		"none in either": {},
		"an audit":       {kept: []task.Record{audit}, want: []task.Record{audit}},
		"none to keep":   {had: []task.Record{record(task.SpaceToken, "a", "1"), record(task.SpaceView, "a", "1")}, want: []task.Record{record(task.SpaceView, "a", "1")}},
		"none before":    {kept: []task.Record{record(task.SpaceToken, "a", "1")}, want: []task.Record{record(task.SpaceToken, "a", "1")}},
		"some in both": {
			had:  []task.Record{record(task.SpaceToken, "a", "1"), record(task.SpaceToken, "b", "1"), record(task.SpaceAlert, "a", "1")},
			kept: []task.Record{record(task.SpaceToken, "b", "2"), record(task.SpaceToken, "c", "2")},
			want: []task.Record{record(task.SpaceToken, "b", "2"), record(task.SpaceToken, "c", "2"), record(task.SpaceAlert, "a", "1")},
		},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := openTest(t, t.TempDir()), openTest(t, t.TempDir())
			m := fill(t, from, 2)
			m.position.Index++
			must(t, from.Commit(&task.Checkpoint{Records: c.had}, m.position))
			path := stream(t, viewTest(t, from), to)
			m.position.Index += 5
			for range 2 {
				must(t, MoveImage(path, m.position, c.kept))
				_, err := PrepareImage(path)
				must(t, err)
			}
			must(t, to.Replace(path))
			clear(m.records[task.KindAudit]) // the backup's audit log is dropped
			for _, r := range c.want {
				m.records[r.Kind][string(r.Key)] = r.Value
			}
			must(t, m.compare(to))
		})
	}
}
