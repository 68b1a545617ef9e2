package rpctest

import (
	"fmt"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Steps returns a client of the step service.
func (m *Member) Steps() pb.StepServiceClient { return pb.NewStepServiceClient(m.Conn) }

// StepOf returns the write of a step's result.
func StepOf(name string, value []byte) *pb.JournalWrite {
	return &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: name, Value: value}
}

// Record writes journal entries under a lease. All writes must succeed.
func (m *Member) Record(l *pb.LeasedTask, writes ...*pb.JournalWrite) (entries []*pb.JournalEntry) {
	m.T.Helper()
	for _, w := range writes {
		w.TaskId = l.GetId()
		w.Token = l.GetToken()
	}
	out, err := m.Steps().WriteJournal(m.Ctx(), &pb.WriteJournalRequest{Writes: writes})
	m.Check(err)
	for _, r := range out.GetResults() {
		if r.GetError() != nil {
			m.T.Fatal(r.GetError())
		}
		entries = append(entries, r.GetEntry())
	}
	return entries
}

// SaveCheckpoint saves a checkpoint, and returns the number of its entry.
func (m *Member) SaveCheckpoint(l *pb.LeasedTask, name string, value []byte) uint32 {
	m.T.Helper()
	return m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_checkpoint, Name: name, Value: value})[0].GetNumber()
}

// ExpectWrite writes a journal entry over HTTP, and checks that the response has each of the texts.
func (m *Member) ExpectWrite(l *pb.LeasedTask, fields string, want ...string) {
	m.T.Helper()
	m.ExpectCall("POST", "/v1/journals:write",
		fmt.Sprintf(`{"writes":[{"task_id":%q,"token":"%d","confirms_failures":true,%s}]}`, l.GetId(), l.GetToken(), fields), want...)
}

// ChildIn returns the journal write that starts a child with one attempt.
func ChildIn(queue, name string) *pb.JournalWrite {
	return &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: name, Child: &pb.NewTask{Queue: queue, MaxAttempts: 1}}
}
