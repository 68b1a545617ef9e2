package history

import (
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// never is the end of an operation that may take effect at any later time.
const never = time.Duration(math.MaxInt64)

// events converts the operations on one task to porcupine's format, with bounded concurrency.
//
// The check takes time exponential in the number of concurrent operations. An operation without a response is concurrent with all later
// ones, and a long fault leaves any number of them under each lease. Two rules limit them to five for the newest lease,
// without changing the verdict:
//
//   - A lease ends only once. Of equal attempts to end it, the first can take effect whenever a later one can.
//   - After a newer lease, an attempt to end an older one has no effect. It can therefore count as having ended by then.
func events(operations []Operation) (list []porcupine.Operation) {
	operations = slices.SortedFunc(slices.Values(operations), func(a, b Operation) int { return int(a.Call - b.Call) })
	attempted := map[Operation]bool{}
	for i := range operations {
		o := &operations[i]
		end := o.Return
		if o.Answer == Unknown {
			end = never
		}
		if o.Answer == Unknown && o.Token != 0 {
			attempt := Operation{Action: o.Action, State: o.State, Token: o.Token}
			if end = superseded(operations, o.Token); attempted[attempt] || end < o.Call {
				continue
			}
			attempted[attempt] = true
		}
		list = append(list, porcupine.Operation{Input: o, Call: int64(o.Call), Return: int64(end)})
	}
	return list
}

// superseded returns when a lease with a higher token was first acknowledged.
func superseded(operations []Operation, token uint64) time.Duration {
	at := never
	for _, o := range operations {
		if o.Action == Lease && o.Token > token {
			at = min(at, o.Return)
		}
	}
	return at
}
