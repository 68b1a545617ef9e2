package raftfsm

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// TestReplayPassesPanickingEntry restores an archive with a version that panics on an entry that the cluster applied.
func TestReplayPassesPanickingEntry(t *testing.T) {
	simulateArchive(t, func(t *testing.T, s *testBucket) {
		g := newCluster(t, 1, s.config)
		g.mustApply(enqueue("q", 1))
		s.archived(g)
		g.mustApply(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: "panics-in-replay"}}})
		g.mustApply(&task.Cancel{IDs: []task.ID{g.mustApply(enqueue("q", 3)).Items[2].ID}})
		g.mustApply(&task.Checksum{})
		hashes := g.leader().Checksums()
		agreed := hashes[len(hashes)-1]
		g.mustApply(&task.Checksum{Agreed: agreed.Index, Hash: agreed.Hash})
		s.archived(g)
		g.leader().close(t)

		defer setaside.InjectPanic("panics-in-replay")()
		_, err := s.replay(t, logarchive.Target{})
		if _, ok := errors.AsType[*setaside.PanicError](err); !ok {
			t.Fatalf("got %v, want a PanicError", err)
		}
		plan, err := logarchive.MakePlan(t.Context(), s.Bucket, logarchive.Request{}, archive.Keys{})
		file, createErr := os.Create(filepath.Join(t.TempDir(), "aside.jsonl"))
		if err := errors.Join(err, createErr); err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		got, err := Replay(t.Context(), ReplayConfig{
			Plan: plan, Bucket: s.Bucket, Dir: t.TempDir(), Logger: testLogger(t), Bytes: 1, Check: true, SetAside: file,
		})
		if err != nil || got.LiveTasks != 3 || got.Position.Index <= agreed.Index || len(got.SetAside.Panics) != 1 {
			t.Fatalf("got %+v, %v; want 3 live tasks and 1 command set aside", got, err)
		}
		if b, _ := os.ReadFile(file.Name()); strings.Count(string(b), "\n") != 1 || !strings.Contains(string(b), "panics-in-replay") {
			t.Errorf("the file contains %s", b)
		}
	})
}
