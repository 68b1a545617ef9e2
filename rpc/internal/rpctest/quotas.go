package rpctest

import pb "github.com/rowlock/rowlock/rpc/rowlockv1"

// Quotas returns a client of the quota service.
func (m *Member) Quotas() pb.QuotaServiceClient { return pb.NewQuotaServiceClient(m.Conn) }

// SetQuota sets the limits of a quota.
func (m *Member) SetQuota(pattern string, limits *pb.QuotaLimits) {
	m.T.Helper()
	m.Must(m.Quotas().SetQuota(m.Ctx(), &pb.SetQuotaRequest{Pattern: pattern, Limits: limits}))
}

// QuotaUse returns the current use of a quota.
func (m *Member) QuotaUse(pattern string) *pb.QuotaUse {
	m.T.Helper()
	out, err := m.Quotas().GetQuota(m.Ctx(), &pb.GetQuotaRequest{Pattern: pattern})
	m.Check(err)
	return out.GetQuota().GetUse()
}

// Offer enqueues tasks, and returns the IDs of the accepted ones and the last refusal.
func (m *Member) Offer(n int, of func(i int) *pb.NewTask) (ids []string, refusal *pb.Status) {
	m.T.Helper()
	req := &pb.EnqueueRequest{}
	for i := range n {
		req.Tasks = append(req.Tasks, of(i))
	}
	out, err := m.Tasks.Enqueue(m.Ctx(), req)
	m.Check(err)
	for _, r := range out.GetResults() {
		if r.GetError() != nil {
			refusal = r.GetError()
		} else {
			ids = append(ids, r.GetTaskId())
		}
	}
	return ids, refusal
}
