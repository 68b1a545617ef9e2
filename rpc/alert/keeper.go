package alert

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/base/longlock"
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
	// MaxAlerts limits the number of alerts.
	MaxAlerts = 100
	// LookEvery is how often the leader evaluates alerts, and retries their notifications.
	LookEvery = 10 * time.Second
	// ResolveDelay is how long a condition must be false before its cause is resolved, so that a
	// flapping condition fires only once.
	ResolveDelay = 2 * time.Minute
)

// Keeper evaluates alerts and sends their notifications while its member is the leader.
type Keeper struct {
	node   Member
	now    func() time.Time
	logger *slog.Logger
	sender *sender
	// dashboard is the address that notifications link to, or empty.
	dashboard string

	lookMu  longlock.Mutex // serializes Look, and guards the fields below
	samples samples

	schedules Schedules         // may be nil
	problems  []ScheduleProblem // as of the current Look
	checked   task.Time         // the state time before problems was read
	// acknowledged has the names of the problems that are acknowledged.
	acknowledged map[string]bool

	queueWarnings QueueWarnings             // may be nil
	warnings      map[string][]QueueWarning // by queue, as of the current Look

	backups  Backups                  // may be nil
	verdicts map[string]BackupVerdict // by condition, as of the current Look

	// seen has, by alert and cause, the time from which ResolveDelay counts. It is reset when
	// leadership is lost.
	seen map[string]map[string]time.Time
	// overflows is by alert, and is reset likewise.
	overflows map[string]*overflow

	openMu sync.Mutex  // guards open
	open   []incidents // dropped when leadership is lost
}

// New returns a Keeper.
func New(n Member, now func() time.Time, logger *slog.Logger) *Keeper {
	return &Keeper{node: n, now: now, logger: logger, sender: newSender(Credentials{}, nil)}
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

// Look samples the queues if any alert exists. On the leader, it then evaluates the alerts and
// sends the notifications that are due.
func (k *Keeper) Look(ctx context.Context) {
	k.lookMu.Lock()
	defer k.lookMu.Unlock()
	open := k.takeOpen() // first, so that the documents are at least as new
	var documents []task.Document
	k.node.Machine(func(m *task.Machine) { documents = m.Documents(task.SpaceAlert, "", MaxAlerts) })
	if len(documents)+len(open) == 0 {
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
		k.seen, k.overflows = nil, nil
		return
	}
	k.lookAtSchedules(ctx, documents)
	k.lookAtBackups(ctx)
	var records []*Record
	before, overflows := k.seen, k.overflows
	k.seen, k.overflows = map[string]map[string]time.Time{}, map[string]*overflow{}
	for i := range documents {
		r, err := Parse(&documents[i])
		if err != nil {
			k.logger.Error("cannot read an alert record; the alert never fires", "alert", documents[i].Name, "error", err)
			continue
		}
		seen := map[string]time.Time{}
		for _, c := range r.Causes {
			seen[c.ID] = now
			if at, ok := before[r.Name][c.ID]; ok && at.Before(now) {
				seen[c.ID] = at
			}
		}
		k.seen[r.Name], k.overflows[r.Name] = seen, cmp.Or(overflows[r.Name], &overflow{})
		records = append(records, &r)
	}
	k.lookAtWarnings(ctx, records, queues)
	k.resolveAbandoned(ctx, open, records, now) // first, because an alert that was created again may reopen the same incidents
	var group sync.WaitGroup
	for _, r := range records {
		group.Go(func() {
			if err := k.process(ctx, r, k.seen[r.Name], queues, now); err != nil && ctx.Err() == nil && !errors.Is(err, task.DocumentChanged) {
				k.logger.Warn("an alert is delayed", "alert", r.Name, "error", err)
			}
			k.remember(r, now)
		})
	}
	group.Wait()
}

// process updates an alert's causes, and sends a notification if one is due.
func (k *Keeper) process(ctx context.Context, r *Record, seen map[string]time.Time, queues []task.QueueMeter, now time.Time) error {
	// An earlier version does not set Checked, and a rewind of the time leaves it in the future.
	reset := len(r.Schedules) > 0 && (r.Checked == 0 || r.Checked > max(k.checked, now.UnixMicro()))
	if reset {
		r.Checked = k.checked
	}
	found := append(k.causes(r, queues, now), k.scheduleCauses(r, now)...)
	ended := slices.ContainsFunc(found, func(c Cause) bool { return c.until != 0 })
	r.Checked = max(r.Checked, k.checked)
	found, recounted := k.overflows[r.Name].admit(r, found, now.UnixMicro())
	r.announce(found, now)
	changed := k.update(r, seen, found, now)
	repeat := r.repeat(found, now)
	if changed || r.Due == "" && (repeat || slices.ContainsFunc(r.Causes, func(c Cause) bool { return c.New })) {
		r.Due = r.notificationID(now)
	}
	if r.Due == "" && !ended && !reset && !recounted {
		return nil
	}
	// Commit before sending. Only the current leader can commit, so only one member sends.
	if err := k.put(ctx, r); err != nil || r.Due == "" {
		return err
	}
	if err := k.deliver(ctx, r, found, now); err == nil {
		r.Due = ""
		r.Shared = false
		r.Problem = ""
		r.SentAt = now.UTC().Truncate(time.Second)
	} else if r.Problem != err.Error() {
		k.logger.Warn("cannot deliver an alert notification; retrying", "alert", r.Name, "webhook", r.Webhook(), "error", err)
		r.Problem = err.Error()
	}
	return k.put(ctx, r)
}

// deliver sends the notification that is due, and notes in r the changes that the receiver has
// accepted.
func (k *Keeper) deliver(ctx context.Context, r *Record, found []Cause, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 2*sendTimeout) // the next Look waits for this one
	defer cancel()
	current := r.observed(found)
	current.dashboard = k.dashboard
	k.addEvidence(ctx, current)
	k.addAcknowledgements(current)
	for _, m := range current.messages(k.node.Status().ClusterID, now) {
		if err := r.send(ctx, k.sender, m); err != nil {
			return err
		}
		for _, c := range m.Causes {
			sent := find(r.Causes, c.ID)
			switch f := find(found, c.ID); {
			case f == nil:
			case c.Condition != omitted:
				sent.Latest = f.Latest
			case sent.New: // otherwise, the message may not have named the new members
				sent.Latest = now.UnixMicro()
				sent.Members = f.Members
				sent.Reason = f.Reason
			}
			sent.New, sent.SentAt = false, now.UTC().Truncate(time.Second)
		}
		r.Causes = filter(r.Causes, func(c Cause) bool { return find(m.Resolved, c.ID) == nil })
	}
	return nil
}

// update adds and resolves an alert's causes, and reports whether it did either. A cause fires for
// at least ResolveDelay after its delivery, because Alertmanager notifies nobody of an alert that
// ends at once.
func (k *Keeper) update(r *Record, seen map[string]time.Time, found []Cause, now time.Time) (changed bool) {
	for _, f := range found {
		switch c := find(r.Causes, f.ID); {
		case c == nil:
			f.New, changed = true, true
			r.Causes = append(r.Causes, f)
		case c.Over:
			f.Queue = c.Queue // the queue is one of Alertmanager's labels
			f.New = true
			changed = true
			*c = f
		case f.until == 0:
			seen[f.ID] = now
		case f.until > seen[f.ID].UnixMicro():
			seen[f.ID] = time.UnixMicro(f.until)
		}
	}
	for i := range r.Causes {
		c := &r.Causes[i]
		replaced := c.Schedule != "" && slices.ContainsFunc(found, func(f Cause) bool { return f.Schedule == c.Schedule && f.ID != c.ID })
		acknowledged := k.acknowledged[c.Schedule] && find(found, c.ID) == nil
		switch unknown := c.Condition == FailureRate && k.samples.incomplete(now) || k.verdicts[c.Condition].Unknown; {
		case c.New || unknown:
			seen[c.ID] = now
		case !c.Over && (replaced || acknowledged || now.Sub(seen[c.ID]) >= ResolveDelay):
			c.Over, changed = true, true
		}
	}
	return changed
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
			if rate, ok := k.samples.failureRate(q, k.breakerTasks(q)); ok && rate > *r.FailureRate {
				add(FailureRate, rate)
			}
		}
		if r.Age != nil {
			if age := k.oldestAge(q, *r.Age, now); age.Seconds() > *r.Age {
				add(Age, age.Truncate(time.Second).Seconds())
			}
		}
		if n := q.Live[task.DeadLetter]; r.DeadLetters != nil && n > *r.DeadLetters {
			add(DeadLetters, float64(n))
		}
		if r.QueueWarnings {
			found = append(found, k.warningCauses(q.Name, now)...)
		}
	}
	slices.SortStableFunc(found, func(a, b Cause) int { return strings.Compare(a.Queue, b.Queue) })
	return found
}

// put writes a record unless it has changed since it was read or last written, and updates its
// revision.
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

// Test sends a test notification. A PagerDuty incident does not end by itself, so that test becomes
// a cause, which Look resolves.
func (k *Keeper) Test(ctx context.Context, r *Record) error {
	r.dashboard = k.dashboard
	m := r.message(test, k.node.Status().ClusterID, k.now())
	m.ID = r.Name + "-test-" + strconv.FormatInt(k.now().UnixMilli(), 36)
	if err := r.send(ctx, k.sender, m); err != nil || r.Format != FormatPagerDuty || find(r.Causes, test) != nil {
		return err
	}
	r.Causes = append(r.Causes, Cause{ID: test, Condition: test})
	_ = k.put(ctx, r) // without the stored cause, the next Look resolves the incident as abandoned
	k.remember(&Record{Name: r.Name, Format: r.Format, URL: r.URL, Causes: r.Causes[len(r.Causes)-1:]}, k.now())
	return nil
}

// Undelivered counts the alerts whose last notification failed, or whose record cannot be read.
func Undelivered(n node.Inspector) (count int) {
	var documents []task.Document
	n.Machine(func(m *task.Machine) { documents = m.Documents(task.SpaceAlert, "", MaxAlerts) })
	for i := range documents {
		if r, err := Parse(&documents[i]); err != nil || r.Problem != "" {
			count++
		}
	}
	return count
}
