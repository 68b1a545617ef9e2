package task_test

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

const (
	batchKept        = day
	defaultBatchIdle = 7 * day
	maxBatchIdle     = 366 * day
	callbackTTL      = 7 * day
)

// modelBatch is a batch and all tasks that were ever added to it.
type modelBatch struct {
	task.Batch // Counts is not maintained
	members    []*modelTask
	cancelling bool
	below      task.ID // a cancellation covers tasks with lower IDs
	creator    task.ID
	active     task.Time
	seen       task.Counts
	since      [3]task.Time // time of each callback's first refusal

	wasKept            bool                // isKept, as of the previous command
	awaited            []*modelTask        // live callback tasks
	callbackFinishedAt task.Time           // when a callback task last finished
	held               []task.Task         // members that finished at level 5 or later
	noted              map[*modelTask]bool // finished members, at any level
}

func (m *model) createBatch(c *task.CreateBatch) task.Result {
	b := &modelBatch{active: m.now, noted: map[*modelTask]bool{}}
	if b.Idle = c.IdleTimeout; b.Idle == 0 {
		b.Idle = defaultBatchIdle
	}
	if b.Idle < 0 || b.Idle > maxBatchIdle {
		return task.Result{Code: task.Invalid}
	}
	for k, t := range c.Callbacks {
		if t == nil {
			continue
		}
		if t.Batch != 0 || len(t.DependsOn) > 0 || t.RetryOf != 0 {
			return task.Result{Code: task.Invalid}
		}
		b.Callbacks[k] = task.BatchCallback{State: task.CallbackWaiting, Task: *t}
	}
	m.lastID++
	b.ID, b.Name, b.CreatedAt = m.lastID, c.Name, m.now
	if c.Owner != nil && m.level >= task.LevelBatchOwner {
		b.Owner = *c.Owner
	}
	b.Schedule = m.scheduleBehind(m.live[c.CreatedBy])
	if m.level >= rerunLevel {
		b.creator = cmp.Or(c.CreatedBy, c.ClaimedBy)
	}
	m.batches[b.ID] = b
	return task.Result{Items: []task.Item{{ID: b.ID}}}
}

func (m *model) closeBatch(id task.ID) task.Result {
	b, ok := m.batches[id]
	if !ok {
		return task.Result{Code: task.NoSuchBatch}
	}
	if b.ClosedAt == 0 {
		b.ClosedAt = m.now
	}
	return task.Result{Items: []task.Item{{ID: id}}}
}

func (m *model) cancelBatch(id task.ID) task.Result {
	b, ok := m.batches[id]
	if !ok {
		return task.Result{Code: task.NoSuchBatch}
	}
	n := m.batchCounts(b).Unfinished()
	if m.level >= task.LevelBatchOutcome && m.batchView(b).Outcome == task.BatchFailed {
		b.Cancelled = true
		m.giveUpRun(b)
	}
	b.Cancelled = b.Cancelled || n > 0 || b.ClosedAt == 0
	if n > 0 {
		b.cancelling, b.below = true, m.lastID+1
	}
	m.closeBatch(id)
	return task.Result{Items: []task.Item{{ID: id, Other: n}}}
}

// acceptsFrom reports whether a lease is that of a running member, which may add tasks to its closed batch.
func (m *model) addsToBatch(by task.LeaseRef, b *modelBatch) bool {
	t := m.live[by.ID]
	return !b.Cancelled && slices.Contains(b.members, t) && t.isHeldUnder(by.Token)
}

// join adds the existing task that a unique key returned to the requested batch, once.
func (m *model) join(batch task.ID, resp task.Item) task.Item {
	b, t := m.batches[batch], m.live[resp.ID]
	if b != nil && t != nil && resp.Code == task.Existing && m.level >= task.LevelCorrected && !slices.Contains(b.members, t) {
		b.members = append(b.members, t)
		t.joined = true
		t.lastJoined = batch
	}
	return resp
}

// cancelMembers cancels the waiting and running tasks of the batches that are being cancelled.
func (m *model) cancelMembers() {
	for _, id := range slices.Sorted(maps.Keys(m.batches)) {
		b := m.batches[id]
		for _, t := range b.members {
			if b.cancelling && t.Batch == b.ID && t.ID < b.below && m.live[t.ID] == t && t.State != task.DeadLetter {
				m.cancelOne(t.ID)
			}
		}
		b.cancelling = false
	}
}

// batchCounts counts a batch's tasks by their current state.
func (m *model) batchCounts(b *modelBatch) (c task.Counts) {
	for _, t := range b.members {
		switch {
		case t.State == task.Completed:
			c.Completed++
		case t.State == task.Cancelled:
			c.Cancelled++
		case m.live[t.ID] != t:
			c.Deleted++
		case t.State == task.DeadLetter:
			c.DeadLetter++
		case t.State == task.Running:
			c.Running++
		default:
			c.Waiting++
		}
	}
	return c
}

// enqueueCallbacks enqueues the due callbacks, oldest batch first.
func (m *model) enqueueCallbacks() {
	for {
		for _, b := range m.batches {
			m.followResults(b)
			n := m.batchCounts(b)
			if n.Total() != b.seen.Total() || n.Unfinished() != b.seen.Unfinished() {
				b.active, b.seen = m.now, n
			}
			if b.ClosedAt == 0 || n.Unfinished() > 0 {
				b.EndedAt = 0
			} else if b.EndedAt == 0 {
				b.EndedAt = m.now
			}
			if b.wasKept && !m.isWhole(b) {
				b.callbackFinishedAt = m.now
			}
			b.wasKept = m.isKept(b)
		}
		m.markDue()
		b, k := m.nextWaiter()
		if b == nil {
			b, k = m.dueCallback()
		}
		if b == nil {
			return
		}
		c := &b.Callbacks[k]
		c.State, c.DoneAt, c.NextAt = task.CallbackDone, m.now, 0
		item := m.enqueueOne(c.Task)
		c.ID, c.Code = item.ID, item.Code
		if item.Code != task.OK {
			m.effects.RefusedCallbacks++
			m.refused(b, k)
		}
		if t := m.live[item.ID]; t != nil && item.Code.Err() == nil && m.level >= 5 {
			b.awaited = append(b.awaited, t)
		}
		if t := m.live[item.ID]; t != nil && item.Code == task.OK {
			t.CallbackOf, t.Callback = b.ID, k
		}
	}
}

// refused schedules the retry of a callback after 1, 2, 4 … seconds, up to a minute, for a week.
func (m *model) refused(b *modelBatch, k task.CallbackKind) {
	c := &b.Callbacks[k]
	wait := second
	for range c.Tries {
		wait = min(2*wait, 60*second)
	}
	if c.Tries++; c.Tries == 1 {
		b.since[k] = m.now
	}
	if c.Code != task.Existing && m.now < b.since[k]+callbackTTL {
		c.State, c.NextAt = task.CallbackRefused, m.now+wait
	}
}

// ageBatches drops the batches whose retention has ended, closes idle batches, and marks callbacks whose retry time has come as due.
func (m *model) ageBatches() {
	for id, b := range m.batches {
		if at := b.removalTime(); at != 0 && at <= m.now && !b.wasKept {
			delete(m.batches, id)
		}
		for k := range b.Callbacks {
			if c := &b.Callbacks[k]; c.State == task.CallbackRefused && c.NextAt <= m.now {
				c.State = task.CallbackDue
			}
		}
		if at := m.expiry(b); at != 0 && at <= m.now {
			b.ClosedAt, b.Expired = m.now, true
			m.effects.ExpiredBatches++
		}
	}
}

// removalTime returns when a batch is dropped, or 0 while it has not ended or has unfinished callbacks.
func (b *modelBatch) removalTime() task.Time {
	last := max(b.EndedAt, b.callbackFinishedAt)
	for _, c := range b.Callbacks {
		if c.State == task.CallbackRefused || c.State == task.CallbackDue {
			return 0
		}
		last = max(last, c.DoneAt)
	}
	if b.EndedAt == 0 || len(b.awaited) > 0 {
		return 0
	}
	return last + batchKept
}

// expiry returns when an open batch expires, or 0 while it has waiting or running tasks.
func (m *model) expiry(b *modelBatch) task.Time {
	if b.ClosedAt != 0 || m.batchCounts(b).Unfinished() > 0 {
		return 0
	}
	return b.active + b.Idle
}

// markDue marks the callbacks that are due. They stay due until they are attempted.
func (m *model) markDue() {
	for _, b := range m.batches {
		n := m.batchCounts(b)
		for k, due := range []bool{
			task.CallbackSuccess:  b.EndedAt != 0 && n.Completed == n.Total() && !b.Cancelled && !b.Expired,
			task.CallbackDeath:    n.DeadLetter > 0,
			task.CallbackComplete: b.EndedAt != 0,
		} {
			if due && b.Callbacks[k].State == task.CallbackWaiting {
				b.Callbacks[k].State = task.CallbackDue
			}
		}
	}
}

// nextWaiter returns the first refused callback that its queue now accepts. Only the oldest waiter of each queue is considered.
func (m *model) nextWaiter() (*modelBatch, task.CallbackKind) {
	for _, q := range m.allQueues() {
		b, k := m.firstRefused(q.Name)
		if b != nil && !m.suspended() && q.Mode != task.QueueDraining && m.fits(q, len(b.Callbacks[k].Task.Payload), nil) {
			return b, k
		}
	}
	return nil, 0
}

func (m *model) firstRefused(queue string) (*modelBatch, task.CallbackKind) {
	for _, id := range slices.Sorted(maps.Keys(m.batches)) {
		for k, c := range m.batches[id].Callbacks {
			if c.State == task.CallbackRefused && (c.Code == task.QueueFull || c.Code == task.Draining) && c.Task.Queue == queue {
				return m.batches[id], task.CallbackKind(k)
			}
		}
	}
	return nil, 0
}

func (m *model) dueCallback() (*modelBatch, task.CallbackKind) {
	for _, id := range slices.Sorted(maps.Keys(m.batches)) {
		b := m.batches[id]
		for k := range b.Callbacks {
			if b.Callbacks[k].State == task.CallbackDue && !m.suspended() {
				return b, task.CallbackKind(k)
			}
		}
	}
	return nil, 0
}

func compareBatches(t reporter, r *replica, m *model) {
	t.Helper()
	var want []task.Batch
	var failed, gotFailed []task.BatchFailure
	for _, id := range slices.Sorted(maps.Keys(m.batches)) {
		b := m.batchView(m.batches[id])
		if b.Outcome == task.BatchFailed {
			failed = append(failed, b.Failure)
		}
		b.ResultsDropped = m.resultsDropped(t, m.batches[id])
		want = append(want, b)
		got, _ := r.machine.View().Batch(id)
		same(t, "batch", got, b)
	}
	var got []task.Batch
	for after := task.ID(0); ; after = got[len(got)-1].ID {
		page := r.machine.View().Batches(after, 2)
		got = append(got, page...)
		if len(page) < 2 {
			break
		}
	}
	same(t, "batches", got, want)
	for _, failure := range r.machine.View().FailedBatches() {
		gotFailed = append(gotFailed, failure)
	}
	same(t, "failed batches", gotFailed, failed)
	if b, ok := r.machine.View().Batch(m.lastID + 1); ok {
		t.Fatalf("unexpected batch: %+v", b)
	}
}

func (r random) batch() task.ID {
	if ids := slices.Sorted(maps.Keys(r.m.batches)); len(ids) > 0 && r.number("batch is there", 0, 19) > 0 {
		return some(r, "batch", ids...)
	}
	return task.ID(r.number("batch", 0, int(r.m.lastID)+1))
}

// grownRunsLevel is the feature level from which a schedule follows all the tasks that are added to its batches.
const grownRunsLevel = 11

// addedBy occasionally makes a running task add n to its own batch.
func (r random) addedBy(n *task.NewTask) {
	if r.m.level < grownRunsLevel || r.number("added by a member", 0, 3) < 3 {
		return
	}
	id := r.id("adder", task.Running)
	n.AddedBy = task.LeaseRef{ID: id, Token: r.token(id)}
	if adder := r.m.live[id]; adder != nil && adder.Batch != 0 {
		n.Batch = adder.Batch
	}
}

func (r random) createBatch() task.Command {
	c := &task.CreateBatch{
		Name:        some(r, "name", "", "nightly"),
		IdleTimeout: some(r, "idle", 0, second, 5*second, 5*second, hour, hour, day, maxBatchIdle, maxBatchIdle+1, -1),
	}
	if r.m.level >= task.LevelBatchOwner {
		c.Owner = some(r, "owner", nil, &task.BatchOwner{Name: "ci"}, &task.BatchOwner{Name: "shop", Queues: []string{"q", "r*"}})
	}
	if r.m.level >= task.LevelBatchOutcome && r.number("created by a handler", 0, 1) == 1 {
		c.CreatedBy = r.id("creator", task.Running)
	} else if r.m.level >= rerunLevel {
		c.ClaimedBy = rarely(r, 2, "claimed by", func() task.ID { return r.id("creator", task.Running) })
	}
	for k := range c.Callbacks {
		if r.number("callback", 0, 2) > 0 {
			t := r.newTask()
			if t.Batch = 0; r.number("callback depends", 0, 29) > 0 {
				t.DependsOn, t.ParentsDone, t.RetryOf = nil, nil, 0
			}
			c.Callbacks[k] = &t
		}
	}
	return c
}

func (r random) closeBatch() task.Command  { return &task.CloseBatch{ID: r.batch()} }
func (r random) cancelBatch() task.Command { return &task.CancelBatch{ID: r.batch()} }

// tighten draws a command that gives a queue a small quota or removes it.
func (r random) tighten() task.Command {
	return &task.SetQueue{
		Queue: some(r, "queue", queueNames...), Fields: task.FieldMaxTasks | task.FieldMaxBytes,
		Settings: task.QueueSettings{MaxTasks: some(r, "tasks", uint64(0), 1, 1, 2, 3), MaxBytes: some(r, "bytes", uint64(0), 0, 20, 50)},
	}
}

// closeOpen draws a command that closes an open batch.
func (r random) closeOpen() task.Command {
	for _, id := range slices.Sorted(maps.Keys(r.m.batches)) {
		if r.m.batches[id].ClosedAt == 0 {
			return &task.CloseBatch{ID: id}
		}
	}
	return r.createBatch()
}

// completeRunning draws a command that completes running tasks.
func (r random) completeRunning() task.Command {
	c := &task.Finish{}
	for _, t := range r.m.liveWhere(func(t *modelTask) bool { return t.State == task.Running }) {
		c.Outcomes = append(c.Outcomes, task.Outcome{ID: t.ID, Token: t.Token})
	}
	return c
}

// refusedCallbacks counts the callbacks that wait for their queue.
func (m *model) refusedCallbacks() (n int) {
	for _, b := range m.batches {
		for _, c := range b.Callbacks {
			n += b2i(c.State == task.CallbackRefused && (c.Code == task.QueueFull || c.Code == task.Draining))
		}
	}
	return n
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// TestWaitingCallbacks makes full and draining queues refuse callbacks, and then frees space in every possible way. A restarted replica
// must enqueue the callbacks in the same order as one that was not restarted.
func TestWaitingCallbacks(t *testing.T) {
	var refused, came int
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		served := []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}, {Queue: "s", Weight: 1}}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, &task.OpenSession{Worker: "w", Queues: served},
			&task.SetQueue{Queue: "q", Fields: task.FieldMaxTasks, Settings: task.QueueSettings{MaxTasks: 1}},
			&task.SetQueueMode{Queue: "r", Mode: task.QueueDraining})
		r := random{t, g.model}
		lease := func() task.Command { return &task.Lease{Session: 1, Max: uint32(r.number("max", 1, 3))} }
		draws := []func() task.Command{
			r.createBatch, r.createBatch, r.createBatch, r.closeOpen, r.closeOpen, r.closeOpen, r.closeOpen, r.enqueue, r.tighten, r.tighten, r.tighten, r.setMode, r.setMode,
			lease, lease, r.completeRunning, r.finish, r.cancel, r.delete, r.move, r.purge, r.retry, r.tick, r.cancelBatch, r.resumeCluster,
		}
		for range r.number("entries", 5, 25) {
			g.clock += some(r, "clock goes on", 0, 0, second, 20*second)
			before := g.model.refusedCallbacks()
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			after := g.model.refusedCallbacks()
			refused, came = refused+max(after-before, 0), came+max(before-after, 0)
			switch r.number("then", 0, 7) {
			case 0:
				if err := g.replicas[1].checkpointStep(r.number("max", 1, 3), 0); err != nil {
					t.Fatalf("checkpoint: %v", err)
				}
			case 1:
				if err := g.replicas[1].restart(); err != nil {
					t.Fatalf("restart: %v", err)
				}
			case 2:
				if err := g.replicas[1].checkpoint(); err != nil {
					t.Fatalf("checkpoint: %v", err)
				}
				if err := g.replicas[1].restart(); err != nil {
					t.Fatalf("restart: %v", err)
				}
			}
			g.check(t)
		}
	})
	t.Logf("%d callbacks were refused, %d came later", refused, came)
}
