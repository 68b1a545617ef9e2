package render

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"regexp"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestRaceThatAStepWonIsDone(t *testing.T) {
	entries := []Step{
		{Kind: "race", Name: "carrier", State: "cancelled", Candidates: []uint32{1}},
		{Kind: "step", Name: "carrier", State: "done", Value: []byte(`{"kind":"step","name":"dhl"}`)},
		{Kind: "race", Name: "other", State: "cancelled", Candidates: []uint32{1}},
		{Kind: "step", Name: "other", State: "done", Value: []byte(`7`)},
	}
	var rows, pairs Table
	Steps(now)(&rows, entries)
	(&Journal{Entries: entries}).addEntries(&pairs, "T", now)
	want := regexp.MustCompile(`race +carrier,? +done.* won by step "dhl"\n.*\n.*race +other,? +cancelled`)
	for _, table := range []*Table{&rows, &pairs} {
		var b bytes.Buffer
		if err := table.Write(&b); err != nil || !want.Match(b.Bytes()) {
			t.Errorf("got %q, %v; want %s", &b, err, want)
		}
	}
	if entries[0].State != "cancelled" {
		t.Error("a table has changed the entries, which JSON output shares")
	}
}

func TestStepWhoseBackoffHasEndedHasAttemptsLeft(t *testing.T) {
	step := Step{Kind: "step", Name: "payment", State: "failed", Confirmed: true, Attempt: 1}
	retrying := retryingSteps([]Step{{Kind: "sleep", Name: "payment (retry)", State: "done"}, step})
	if got, want := step.displayState(retrying), "failed (has attempts left)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJournalSurvivesExport(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	values := []string{"", "null", `{"a":"<b>"}`, "{ }", "7\n", "\xff\x00", "text", `"\u2028"`, "1e999"}
	at := func() *timestamppb.Timestamp { return timestamppb.New(time.UnixMicro(1 + random.Int64N(1<<51))) }
	for range 200 {
		want := &pb.Task{State: pb.Task_blocked, SpawnedBy: "000000000001A"}
		want.Journal = &pb.Journal{Total: random.Uint32(), More: random.IntN(2) == 0}
		for range random.IntN(5) {
			want.Journal.Entries = append(want.Journal.Entries, &pb.JournalEntry{
				Number: random.Uint32(), Kind: pb.JournalEntry_Kind(1 + random.IntN(5)), State: pb.JournalEntry_State(1 + random.IntN(5)),
				Name: "é<", Value: []byte(values[random.IntN(len(values))]), ValueBytes: random.Uint32(), ValueOmitted: random.IntN(2) == 0,
				Error: "e", StartedAt: at(), FinishedAt: at(), Deadline: at(),
				ChildId: "c", Revision: random.Uint64(), Awaited: random.IntN(2) == 0,
				Backoff: []*bool{nil, new(false)}[random.IntN(2)], Supplied: []*bool{nil, new(true)}[random.IntN(2)],
				SaveNumber: []*uint64{nil, new(1 + random.Uint64N(1<<40))}[random.IntN(2)],
				ValueTypes: [][]byte{nil, []byte(`["decimal"]`)}[random.IntN(2)],
			})
		}
		var line bytes.Buffer
		var record Task
		if err := Line(&line, JSON, NewRecord(want)); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(line.Bytes(), &record); err != nil {
			t.Fatal(err)
		}
		if got, err := record.Proto(); err != nil || !proto.Equal(got, want) {
			t.Fatalf("%s: got %v (%v), want %v", &line, got, err, want)
		}
	}
}
