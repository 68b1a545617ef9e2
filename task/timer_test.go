package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestBurstOfTimersDelaysNoOtherQueue checks that a timer fires in the first Tick, however many earlier ones another queue has.
func TestBurstOfTimersDelaysNoOtherQueue(t *testing.T) {
	bursts := map[string]task.NewTask{
		"many tasks":  {Queue: "burst", Kind: "a", Delay: second},
		"large tasks": {Queue: "burst", Kind: "a", Delay: second, Payload: make([]byte, task.InlinePayload)},
	}
	for name, burst := range bursts {
		for level, want := range map[uint32]uint64{14: 0, 15: 1} {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				d := newDirectAt(t, level)
				d.enqueue(3*maxTransitions, burst)
				d.enqueue(1, task.NewTask{Queue: "other", Kind: "a", Delay: 2 * second})
				d.clock += 3 * second

				d.do(&task.Tick{})
				if burst.Payload != nil { // the burst's turn uses up the bytes of the first Tick
					d.do(&task.Tick{})
				}
				same(t, "pending tasks in the other queue", d.queue("other").Live[task.Pending], want)
				d.checkInvariants()
			})
		}
	}
}

// TestRoundOfTimersContinuesAfterRestart checks that the last of more queues than one Tick can serve gets its turn, although the member
// restarts after each Tick, and that no Tick does less work for it.
func TestRoundOfTimersContinuesAfterRestart(t *testing.T) {
	const queues, each = 100, 160
	d := newDirectAt(t, 15)
	for i := range queues {
		d.enqueue(each, task.NewTask{Queue: fmt.Sprint("burst", i), Kind: "a", Delay: second})
	}
	d.enqueue(1, task.NewTask{Queue: "other", Kind: "a", Delay: 2 * second})
	d.clock += 3 * second

	for range 2 {
		d.do(&task.Tick{})
		d.reload()
	}
	same(t, "pending tasks in the other queue", d.queue("other").Live[task.Pending], uint64(1))

	pending := uint64(1)
	for i := range queues {
		pending += d.queue(fmt.Sprint("burst", i)).Live[task.Pending]
	}
	same(t, "pending tasks", pending, uint64(2*maxTransitions))
	d.checkInvariants()
}
