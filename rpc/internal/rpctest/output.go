package rpctest

import (
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ChunkOf returns an output chunk for a lease.
func ChunkOf(t *pb.LeasedTask, sequence uint32, text string) *pb.OutputChunk {
	return &pb.OutputChunk{
		TaskId: t.GetId(), Queue: t.GetQueue(), Token: t.GetToken(), Attempt: t.GetAttempt(), Sequence: sequence, At: timestamppb.Now(), Data: []byte(text),
	}
}

// ReadOutput returns all output of a task as text, and the last response. That response lists the members that were missing from any page.
func (m *Member) ReadOutput(req *pb.GetOutputRequest) (text string, last *pb.GetOutputResponse) {
	m.T.Helper()
	var missing []string
	req = proto.CloneOf(req)
	for {
		out, err := m.Output().GetOutput(m.Ctx(), req)
		m.Check(err)
		for _, c := range out.GetChunks() {
			text += string(c.GetData())
		}
		missing = append(missing, out.GetMissingMembers()...)
		if !out.GetMore() || req.GetLast() {
			out.MissingMembers = slices.Compact(missing)
			return text, out
		}
		req.After = out.GetPosition()
	}
}

// ReadAllOutput is ReadOutput with a check that every member responded.
func (m *Member) ReadAllOutput(req *pb.GetOutputRequest) (text string, last *pb.GetOutputResponse) {
	m.T.Helper()
	if text, last = m.ReadOutput(req); len(last.GetMissingMembers()) > 0 {
		m.T.Fatalf("%v did not respond", last.GetMissingMembers())
	}
	return text, last
}
