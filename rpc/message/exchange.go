package message

import (
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// MaxOutcomes is the number of outcomes that one Exchange request may carry.
const MaxOutcomes = 1000

// ExchangeWait returns how long a request may wait for tasks. A request that reports anything does
// not wait, because its sender needs the acknowledgement.
func ExchangeWait(req *pb.ExchangeRequest) time.Duration {
	if req.GetMaxTasks() == 0 || len(req.GetStarted())+len(req.GetOutcomes()) > 0 {
		return 0
	}
	return time.Duration(req.GetWaitSeconds() * float64(time.Second))
}
