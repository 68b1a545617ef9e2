package raftfsm

import (
	"time"

	"github.com/rowlock/rowlock/task"
)

// submitter proposes commands; see Node.Submit.
type submitter = func(cs []task.Command, urgent bool, done func([]task.Result, error))

// backgroundPause is the delay of a background proposal while checkpoints are behind.
const backgroundPause = 100 * time.Millisecond

// throttled wraps submit for background work that proposes continuously, such as timers, purges and
// bulk operations. Such work can change tasks faster than checkpoints write them. Once the changes
// reach half of the hard limit, each proposal is delayed, so that client requests do not have to
// wait for a checkpoint.
func (c *checkpointer) throttled(submit submitter) submitter {
	return func(cs []task.Command, urgent bool, done func([]task.Result, error)) {
		if _, hard := c.bounds(); c.dirty.Load() < hard/2 {
			submit(cs, urgent, done)
			return
		}
		time.AfterFunc(backgroundPause, func() { submit(cs, urgent, done) })
	}
}
