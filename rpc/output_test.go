package rpc

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestOutputIsMergedFromAllMembers checks that output that two attempts wrote to several members can be read from any member, in order and
// without duplicates, and that it is deleted with its task.
func TestOutputIsMergedFromAllMembers(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 3)
		lead, second, third := group[0], group[1], group[2]
		id := lead.Enqueue(&pb.NewTask{Queue: "q", Backoff: &pb.Backoff{DelaysSeconds: []float64{0.001}}})[0]
		w := second.Work(rpctest.Hello("q"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		first := w.Tasks[0]
		// A follower may learn of the lease after the worker.
		if refused := third.WriteOutput(rpctest.ChunkOf(first, 1, "1a ")); refused != nil {
			t.Fatalf("refused: %v", refused)
		}
		second.WriteOutput(rpctest.ChunkOf(first, 1, "1a "), rpctest.ChunkOf(first, 2, "1b ")) // the worker got no response and resent to another member
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: id, Token: first.GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "no"}}}}})
		w.Until(func() bool { return len(w.Tasks) == 2 })
		again := w.Tasks[1]
		// The last output of an attempt can arrive after the next attempt has begun.
		if refused := lead.WriteOutput(rpctest.ChunkOf(again, 1, "2a "), rpctest.ChunkOf(first, 3, "1c ")); refused != nil {
			t.Fatalf("refused: %v", refused)
		}
		for _, m := range group {
			if text, out := m.ReadAllOutput(&pb.GetOutputRequest{Id: id, LimitBytes: 4}); text != "1a 1b 1c 2a " || out.GetState() != pb.Task_running {
				t.Errorf("%s reads %q, %v", m.Node.Status().NodeID, text, out)
			}
		}
		if text, _ := lead.ReadAllOutput(&pb.GetOutputRequest{Id: id, Attempt: 2}); text != "2a " {
			t.Errorf("the second attempt wrote %q", text)
		}
		if text, out := lead.ReadAllOutput(&pb.GetOutputRequest{Id: id, Last: true, LimitBytes: 1}); text != "2a " || !out.GetMore() {
			t.Errorf("the last page is %q, more: %t", text, out.GetMore())
		}

		third.Stop()
		if text, out := lead.ReadOutput(&pb.GetOutputRequest{Id: id}); text != "1a 1b 1c 2a " || !slices.Equal(out.GetMissingMembers(), []string{"n3"}) {
			t.Errorf("without n3: got %q, %v", text, out)
		}

		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: id, Token: again.GetToken(), Result: &pb.Outcome_Completed{}}}})
		w.Until(func() bool { return len(w.Acked) == 2 })
		lead.Must(lead.Tasks.DeleteTasks(lead.Ctx(), &pb.DeleteTasksRequest{Ids: []string{id}}))
		if _, err := lead.Output().GetOutput(lead.Ctx(), &pb.GetOutputRequest{Id: id}); status.Code(err) != codes.NotFound {
			t.Errorf("of a deleted task: %v, want NotFound", err)
		}
		number, err := task.ParseID(id)
		lead.Check(err)
		for _, m := range []*member{lead, second} {
			m.Until("the output is erased", func() bool {
				lead.Check(m.Node.SweepOutput(m.Ctx()))
				records, _, err := m.Node.ReadOutput(raftfsm.OutputQuery{Task: uint64(number), Bytes: 1000})
				return len(records) == 0 && err == nil
			})
		}
	})
}

// TestInvalidOutputIsRejected checks that output for an unknown lease, or beyond the limits, is not stored.
func TestInvalidOutputIsRejected(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.Enqueue(&pb.NewTask{Queue: "q"})
		w := m.Work(rpctest.Hello("q"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		leased := w.Tasks[0]
		for name, change := range map[string]func(*pb.OutputChunk){
			"a token that there never was": func(c *pb.OutputChunk) { c.Token += 1000 },
			"another task":                 func(c *pb.OutputChunk) { c.TaskId = "0000000000009" },
			"another queue":                func(c *pb.OutputChunk) { c.Queue = "other" },
			"an attempt to come":           func(c *pb.OutputChunk) { c.Attempt = 7 },
		} {
			c := rpctest.ChunkOf(leased, 1, "x")
			change(c)
			if refused := m.WriteOutput(c); !slices.Equal(refused, []string{"stale_token"}) {
				t.Errorf("%s: refused for %v", name, refused)
			}
		}
		big := rpctest.ChunkOf(leased, 1, string(make([]byte, 200<<10)))
		if _, err := m.Output().WriteOutput(m.Ctx(), &pb.WriteOutputRequest{Chunks: []*pb.OutputChunk{big}}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a large chunk: %v, want InvalidArgument", err)
		}
		if _, err := m.Output().GetOutput(m.Ctx(), &pb.GetOutputRequest{Id: leased.GetId(), After: "here"}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("an odd position: %v, want InvalidArgument", err)
		}
		// Output beyond the rate limit is replaced by a count of dropped bytes.
		const size, chunks = 100 << 10, 60
		for i := range uint32(chunks) {
			m.WriteOutput(rpctest.ChunkOf(leased, i+1, string(make([]byte, size))))
		}
		kept, dropped := 0, 0
		req := &pb.GetOutputRequest{Id: leased.GetId()}
		for more := true; more; {
			out, err := m.Output().GetOutput(m.Ctx(), req)
			m.Check(err)
			for _, c := range out.GetChunks() {
				kept, dropped = kept+len(c.GetData()), dropped+int(c.GetDroppedBytes())
			}
			req.After, more = out.GetPosition(), out.GetMore()
		}
		if kept+dropped != size*chunks || kept > 4<<20 || kept < 3<<20 {
			t.Errorf("%d bytes are kept and %d dropped, of %d", kept, dropped, size*chunks)
		}
	})
}

// TestOutputCanBeDisabled checks that a member that stores no output rejects writes, and still serves reads.
func TestOutputCanBeDisabled(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, func(c *rpctest.Config) { c.Node.Output.Bytes = -1 })
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		w := m.Work(rpctest.Hello("q"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		_, err := m.Output().WriteOutput(m.Ctx(), &pb.WriteOutputRequest{Chunks: []*pb.OutputChunk{rpctest.ChunkOf(w.Tasks[0], 1, "x")}})
		if fault.Reason(status.Convert(err)) != "no_output" {
			t.Errorf("write: %v", err)
		}
		if text, _ := m.ReadOutput(&pb.GetOutputRequest{Id: id}); text != "" {
			t.Errorf("read %q", text)
		}
	})
}
