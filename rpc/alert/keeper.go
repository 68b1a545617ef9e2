package alert

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// Member is the part of the node that the keeper uses.
type Member interface {
	node.State
	node.Locator
	node.Roster
}

const (
	// MaxAlerts limits the number of alerts, and maxCauses limits the causes of one alert.
	MaxAlerts = 100
	maxCauses = 50
	// LookEvery is how often the leader evaluates alerts.
	LookEvery = 10 * time.Second
	// resolveDelay is how long a condition must be false before its cause is resolved, so that a flapping condition fires only once.
	resolveDelay = 2 * time.Minute
	// maxRetryDelay is the longest delay between two attempts to send a notification.
	maxRetryDelay = 5 * time.Minute
	// maxConcurrentWebhooks limits the webhook requests in flight.
	maxConcurrentWebhooks = 8
)

// Keeper evaluates alerts and sends their notifications while its member is the leader.
type Keeper struct {
	node   Member
	now    func() time.Time
	logger *slog.Logger
	sender *sender

	lookMu  sync.Mutex // serializes Look, and guards samples
	samples samples

	schedules Schedules         // may be nil
	problems  []ScheduleProblem // as of the current Look

	backups  Backups                  // may be nil
	verdicts map[string]BackupVerdict // by condition, as of the current Look

	mu       sync.Mutex // guards the fields below, which are reset when leadership is lost
	seen     map[string]map[Cause]time.Time
	tried    map[string]time.Time // time of the last attempt, by notification ID
	repeated map[string]time.Time // time of the last repetition, by alert
}

// New returns a Keeper.
func New(n Member, now func() time.Time, logger *slog.Logger) *Keeper {
	k := &Keeper{node: n, now: now, logger: logger, sender: newSender(Credentials{})}
	k.forget()
	return k
}

func (k *Keeper) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen, k.tried = map[string]map[Cause]time.Time{}, map[string]time.Time{}
	k.repeated = map[string]time.Time{}
}

// Run calls Look at the given interval until ctx is done.
func (k *Keeper) Run(ctx context.Context, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		k.Look(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Look samples the queues if any alert exists. On the leader, it then evaluates the alerts and sends the notifications that are due.
func (k *Keeper) Look(ctx context.Context) {
	k.lookMu.Lock()
	defer k.lookMu.Unlock()
	var documents []task.Document
	k.node.Machine(func(m *task.Machine) { documents = m.Documents(task.SpaceAlert, "", MaxAlerts) })
	if len(documents) == 0 {
		k.samples = nil
		return
	}
	const step = 500
	var queues []task.QueueMeter
	for from, more := uint32(0), true; more; more = from != 0 {
		k.node.Machine(func(m *task.Machine) { queues, from = m.MeterQueues(queues, from, step) })
	}
	now := k.now()
	k.samples.record(now, queues)
	if !k.node.Serving() {
		k.forget()
		return
	}
	k.lookAtSchedules(ctx, documents)
	k.lookAtBackups(ctx)
	var group errgroup.Group
	group.SetLimit(maxConcurrentWebhooks)
	for i := range documents {
		r, err := Parse(&documents[i])
		if err != nil {
			k.logger.Error("cannot read an alert record; the alert never fires", "alert", documents[i].Name, "error", err)
			continue
		}
		group.Go(func() error {
			if err := k.process(ctx, &r, queues, now); err != nil && ctx.Err() == nil && !errors.Is(err, task.DocumentChanged) {
				k.logger.Warn("an alert is delayed", "alert", r.Name, "error", err)
			}
			return nil
		})
	}
	_ = group.Wait() // errors have been logged
}

// process updates an alert's causes, and sends a notification if one is due.
func (k *Keeper) process(ctx context.Context, r *Record, queues []task.QueueMeter, now time.Time) error {
	found := append(k.causes(r, queues, now), k.scheduleCauses(r, now)...)
	changed := k.update(r, found, now)
	current := *r
	current.Causes = r.holding(found)
	// If no cause holds, an undelivered notification waits until one returns or the alert is resolved.
	due := r.Due != "" && (len(current.Causes) > 0 || len(r.Causes) == 0)
	if !due && !changed {
		return k.repeat(ctx, &current, now)
	}
	if due && !k.claimAttempt(r, now) {
		return nil
	}
	if due {
		r.Tries++
	}
	// Commit before sending. Only the current leader can commit, so only one member sends.
	if err := k.put(ctx, r); err != nil || !due {
		return err
	}
	status := firing
	if len(r.Causes) == 0 {
		status = resolved
	}
	if err := r.send(ctx, k.sender, k.withEvidence(ctx, &current).message(status, k.node.Status().ClusterID, now)); err != nil {
		k.logger.Warn("cannot deliver an alert notification; retrying", "alert", r.Name, "webhook", r.Webhook(), "error", err)
		if r.Problem == err.Error() {
			return nil
		}
		r.Problem = err.Error()
		return k.put(ctx, r)
	}
	r.Due, r.Tries, r.Problem, r.SentAt = "", 0, "", now.UTC().Truncate(time.Second)
	return k.put(ctx, r)
}

// repeat sends a firing alert again if its receiver needs that; see repeatEvery. A repetition is idempotent, so it is not committed first.
func (k *Keeper) repeat(ctx context.Context, r *Record, now time.Time) error {
	if r.Format != FormatAlertmanager || len(r.Causes) == 0 || r.Due != "" || now.Sub(r.SentAt) < repeatEvery {
		return nil
	}
	k.mu.Lock()
	due := now.Sub(k.repeated[r.Name]) >= repeatEvery
	if due {
		k.repeated[r.Name] = now
	}
	k.mu.Unlock()
	if !due {
		return nil
	}
	m := k.withEvidence(ctx, r).message(firing, k.node.Status().ClusterID, now)
	m.ID = r.Name + "-" + strconv.FormatInt(now.UnixMilli(), 36)
	return r.send(ctx, k.sender, m)
}

// claimAttempt reports whether a notification may be sent now, and if so records the attempt. The delay doubles after each attempt.
func (k *Keeper) claimAttempt(r *Record, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	pause := min(LookEvery<<min(r.Tries, 10), maxRetryDelay)
	if last, ok := k.tried[r.Due]; ok && now.Sub(last) < pause {
		return false
	}
	k.tried[r.Due] = now
	return true
}

// update updates an alert's causes. It schedules a notification if a cause was added or the last one was resolved. It reports whether the
// record changed.
func (k *Keeper) update(r *Record, found []Cause, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	seen := k.seen[r.Name]
	if seen == nil {
		seen = map[Cause]time.Time{}
		k.seen[r.Name] = seen
	}
	before := len(r.Causes)
	short := k.samples.incomplete(now)
	r.Causes = slices.DeleteFunc(r.Causes, func(c Cause) bool {
		key := c.key()
		unknown := c.Condition == FailureRate && short || k.verdicts[c.Condition].Unknown
		if _, ok := seen[key]; !ok || unknown || slices.ContainsFunc(found, func(f Cause) bool { return f.is(&c) }) {
			seen[key] = now
		}
		if now.Sub(seen[key]) < resolveDelay && !slices.ContainsFunc(found, func(f Cause) bool { return f.replaces(&c) }) {
			return false
		}
		delete(seen, key)
		return true
	})
	left := len(r.Causes)
	for _, c := range found {
		if len(r.Causes) < maxCauses && !slices.ContainsFunc(r.Causes, func(old Cause) bool { return old.is(&c) }) {
			r.Causes = append(r.Causes, c)
			seen[c.key()] = now
		}
	}
	if len(r.Causes) > left || left == 0 && before > 0 {
		r.Due, r.Tries = r.Name+"-"+strconv.FormatInt(now.UnixMilli(), 36), 0
	}
	return len(r.Causes) > left || left < before
}

// causes returns the conditions that hold now, sorted by queue name.
func (k *Keeper) causes(r *Record, queues []task.QueueMeter, now time.Time) (found []Cause) {
	if len(r.Queues) == 0 || slices.Contains(r.Queues, "*") {
		found = append(k.clockCauses(now), k.backupCauses(now)...)
	}
	for i := range queues {
		q := &queues[i]
		if !r.covers(q.Name) {
			continue
		}
		add := func(condition string, value float64) {
			found = append(found, Cause{Queue: q.Name, Condition: condition, Value: value, Since: now.UTC().Truncate(time.Second)})
		}
		if r.FailureRate != nil {
			if rate, ok := k.samples.failureRate(q); ok && rate > *r.FailureRate {
				add(FailureRate, rate)
			}
		}
		if age := now.Sub(time.UnixMicro(q.OldestAt)); r.Age != nil && q.OldestAt != 0 && age.Seconds() > *r.Age {
			add(Age, age.Truncate(time.Second).Seconds())
		}
		if n := q.Live[task.DeadLetter]; r.DeadLetters != nil && n > *r.DeadLetters {
			add(DeadLetters, float64(n))
		}
	}
	slices.SortStableFunc(found, func(a, b Cause) int { return strings.Compare(a.Queue, b.Queue) })
	return found
}

// put writes a record unless it has changed since it was read or last written, and updates its revision.
func (k *Keeper) put(ctx context.Context, r *Record) error {
	c, err := r.Put(r.revision)
	if err != nil {
		return err
	}
	res, err := node.Propose(ctx, k.node, c, true)
	if err != nil {
		return err
	}
	if err := res.Items[0].Code.Err(); err != nil {
		return err
	}
	r.revision = res.Items[0].Other
	return nil
}

// Test sends a test notification.
func (k *Keeper) Test(ctx context.Context, r *Record) error {
	r.Due = r.Name + "-test-" + strconv.FormatInt(k.now().UnixMilli(), 36)
	return r.send(ctx, k.sender, r.message(test, k.node.Status().ClusterID, k.now()))
}
