package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

// livePayloads returns the payload checksum of each live task in dir.
func livePayloads(t *testing.T, dir string) map[task.ID]uint32 {
	t.Helper()
	s, err := Open(testOptions(dir))
	must(t, err)
	defer s.Close()
	m, _, err := s.Load()
	must(t, err)
	v, err := s.View()
	must(t, err)
	defer v.Close()
	out := map[task.ID]uint32{}
	live, _ := m.View().List(task.ListFilter{Limit: 10_000, Scan: 10_000})
	for _, x := range live {
		payload, err := v.Payload(x.ID)
		must(t, err)
		out[x.ID] = checksum(nil, payload)
	}
	return out
}

// copyFiles writes files to a new temporary directory.
func copyFiles(t *testing.T, files map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	for name, data := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
	return dir
}

func memberFiles(t *testing.T, kind LogKind) map[string][]byte {
	t.Helper()
	dir := memberDir(t, kind)
	files := map[string][]byte{}
	for _, name := range []string{"state.db", "raft.db", "identity.json", firstSegment} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if name == firstSegment && kind == LogBolt {
			continue
		}
		must(t, err)
		files[name] = data
	}
	return files
}

// firstSegment is the segment that holds all entries of a small log.
const firstSegment = "raft-log/0000000000000001.wal"

// TestRepairAfterRandomDamage flips random bits in a member's files. The repaired files must pass the check and be readable, and no task
// may have a changed payload. A repair that fails must change nothing.
func TestRepairAfterRandomDamage(t *testing.T) { eachKind(t, testRepairAfterRandomDamage) }

func testRepairAfterRandomDamage(t *testing.T, kind LogKind) {
	files := memberFiles(t, kind)
	want := livePayloads(t, copyFiles(t, files))
	random := rand.New(rand.NewPCG(3, 4))
	repaired, beyond, lost := 0, 0, 0
	for round := range 30 {
		damaged := map[string][]byte{}
		for name, data := range files {
			damaged[name] = bytes.Clone(data)
		}
		for range 1 + random.IntN(20) {
			name := []string{"state.db", "state.db", "raft.db"}[random.IntN(3)]
			if name == "raft.db" && kind == LogWAL && random.IntN(2) == 0 {
				name = firstSegment
			}
			damaged[name][random.IntN(len(damaged[name]))] ^= 1 << random.IntN(8)
		}
		dir := copyFiles(t, damaged)
		r, err := Repair(t.Context(), testOptions(dir))
		if errors.Is(err, ErrBeyondRepair) {
			beyond++
			for name, data := range damaged {
				if now, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(now, data) {
					t.Errorf("round %d: a repair that gave up has changed %s: %v", round, name, err)
				}
			}
			continue
		}
		must(t, err)
		repaired++
		if _, marked, err := Divergence(dir); err != nil || !marked {
			t.Errorf("round %d: a repaired state isn't marked: %v", round, err)
		}
		must(t, ClearDiverged(dir))
		check, err := CheckDir(t.Context(), dir, CheckOptions{})
		must(t, err)
		if !check.Sound() {
			t.Fatalf("round %d: %v", round, check.Findings)
		}
		if _, err := readDir(dir); err != nil && check.LogEntries > 0 { // a damaged log is replaced by an empty one
			t.Fatalf("round %d: %v", round, err)
		}
		got := livePayloads(t, dir)
		for id, sum := range got {
			if want[id] != sum {
				t.Errorf("round %d: task %v has another payload", round, id)
			}
		}
		if n := len(want) - len(got); n > 0 {
			lost++
			if len(r.Tasks) == 0 && len(r.Notes) == 0 {
				t.Errorf("round %d: %d tasks are lost, but the report does not mention them", round, n)
			}
		}
	}
	t.Logf("%d repaired, %d of them with lost tasks, %d beyond repair", repaired, lost, beyond)
	if repaired < 10 || lost == 0 {
		t.Errorf("%d repaired, %d of them with lost tasks", repaired, lost)
	}
}

// TestRepairReportsLostTasks damages known payloads. Their tasks must be reported and quarantined, and all others must survive.
func TestRepairReportsLostTasks(t *testing.T) { eachKind(t, testRepairReportsLostTasks) }

func testRepairReportsLostTasks(t *testing.T, kind LogKind) {
	files := memberFiles(t, kind)
	want := livePayloads(t, copyFiles(t, files))
	dir := copyFiles(t, files)
	payload := bytes.Repeat([]byte{20}, 20*20*9) // the payload of task 20 of each round
	worse := bytes.Clone(payload)
	worse[1000] ^= 8
	data := bytes.ReplaceAll(files["state.db"], payload, worse)
	must(t, os.WriteFile(Dir(dir).State(), data, 0o600))
	r, err := Repair(t.Context(), testOptions(dir))
	must(t, err)
	must(t, ClearDiverged(dir))
	got := livePayloads(t, dir)
	for id, sum := range want {
		if now, ok := got[id]; ok == slices.Contains(r.Tasks, id) || ok && now != sum {
			t.Errorf("task %v: %v, and lost are %v", id, ok, r.Tasks)
		}
	}
	kept, err := os.ReadFile(filepath.Join(r.Quarantine, "state.db"))
	if err != nil || !bytes.Equal(kept, data) {
		t.Errorf("the damaged file isn't kept: %v", err)
	}
	var report RepairReport
	text, err := os.ReadFile(filepath.Join(r.Quarantine, "report.json"))
	must(t, err)
	must(t, json.Unmarshal(text, &report))
	if len(report.Tasks) != len(r.Tasks) || report.Records == 0 || len(r.Tasks) == 0 {
		t.Fatalf("report: %s", text)
	}
	if records, err := os.ReadFile(filepath.Join(r.Quarantine, "records.jsonl")); err != nil || bytes.Count(records, []byte("\n")) != r.Records {
		t.Errorf("records: %d bytes, %v", len(records), err)
	}
}

// TestRepairKeepsIntactFiles checks that repairing undamaged files loses nothing.
func TestRepairKeepsIntactFiles(t *testing.T) { eachKind(t, testRepairKeepsIntactFiles) }

func testRepairKeepsIntactFiles(t *testing.T, kind LogKind) {
	dir := copyFiles(t, memberFiles(t, kind))
	before, err := readDir(dir)
	must(t, err)
	r, err := Repair(t.Context(), testOptions(dir))
	if err != nil || r.Records != 0 || len(r.Notes) > 0 || r.LogLost {
		t.Fatalf("%+v, %v", r, err)
	}
	must(t, ClearDiverged(dir))
	after, err := readDir(dir)
	if err != nil || !reflect.DeepEqual(after, before) {
		t.Errorf("the state has changed: %v", err)
	}
	s := openTest(t, dir)
	if _, err := Repair(t.Context(), testOptions(dir)); !errors.Is(err, ErrLocked) {
		t.Errorf("while a member has the directory: got %v, want ErrLocked", err)
	}
	must(t, s.Commit(&task.Checkpoint{}, s.Position()))
}

// TestRepairSurvivesKill kills a repair at a random time. The state file must be either unchanged, or replaced and marked as diverged. In
// both cases, another repair must succeed.
func TestRepairSurvivesKill(t *testing.T) { eachKind(t, testRepairSurvivesKill) }

func testRepairSurvivesKill(t *testing.T, kind LogKind) {
	files := memberFiles(t, kind)
	files["state.db"] = bytes.ReplaceAll(files["state.db"], bytes.Repeat([]byte{20}, 3000), bytes.Repeat([]byte{21}, 3000))
	random := rand.New(rand.NewPCG(5, 6))
	const rounds = 12
	for round := range rounds {
		dir := copyFiles(t, files)
		c := startChild(t, "repair", dir)
		c.cmd.Stderr = nil
		c.line(t)
		last := round == rounds-1
		if last { // the random kills may all be too early
			c.line(t)
		} else {
			time.Sleep(time.Duration(random.IntN(60)) * time.Millisecond) // fixed wait: the kill comes at a random point
		}
		c.kill(t)
		state, err := os.ReadFile(Dir(dir).State())
		must(t, err)
		_, marked, err := Divergence(dir)
		must(t, err)
		switch replaced := !bytes.Equal(state, files["state.db"]); {
		case replaced && !marked:
			t.Fatal("the repaired state isn't marked")
		case last && !replaced:
			t.Fatal("the repair has ended without replacing the state")
		}
		_, err = Repair(t.Context(), testOptions(dir))
		must(t, err)
		must(t, ClearDiverged(dir))
		if check, err := CheckDir(t.Context(), dir, CheckOptions{}); err != nil || !check.Sound() {
			t.Fatalf("%+v, %v", check, err)
		}
	}
}
