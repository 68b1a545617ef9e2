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

// This file has the Keeper's loop. Each Look takes every alert through the same steps: findCauses
// finds the conditions that hold, updateCauses compares them with the causes in the alert's record
// (record.go), and deliver tells the receiver of the differences (webhook.go). processAlert commits
// the record before and after the delivery.
//
// A Look is one evaluation of all alerts. A cause is one reason for which an alert fires, such as
// too many dead letters in one queue. The receiver is the service at the alert's webhook URL, and
// some receivers keep an incident open for each cause until they are told that it is resolved.
// Causes beyond an alert's limit are the members of an aggregate, a single cause whose condition is
// named "omitted" (overflow.go).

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

	lookMu longlock.Mutex // serializes Look, and guards the fields below
	// samples has recent measurements of the queues, from which failure rates are computed.
	samples samples

	schedules        Schedules         // may be nil
	scheduleProblems []ScheduleProblem // as of the current Look
	problemsReadAt   task.Time         // the state time before scheduleProblems was read
	// acknowledged has the names of the schedules whose problems an operator has acknowledged.
	acknowledged map[string]bool

	queueWarnings QueueWarnings             // may be nil
	warnings      map[string][]QueueWarning // by queue, as of the current Look

	backups        Backups                  // may be nil
	backupVerdicts map[string]BackupVerdict // by condition, as of the current Look

	// lastHeld has, by alert name and cause ID, the last time at which the cause's condition held.
	// ResolveDelay counts from that time. lastHeld is reset when leadership is lost.
	lastHeld map[string]map[string]time.Time
	// overflows has, by alert name, the members of the alert's aggregates, which do not fit into its
	// record. It is reset when leadership is lost.
	overflows map[string]*overflow

	readings readings

	openMu sync.Mutex // guards openIncidents
	// openIncidents has copies of the alerts that may have open incidents, so that the next Look can
	// resolve the incidents even if the alert has been deleted. It is dropped when leadership is
	// lost.
	openIncidents []incidents
}

// New returns a Keeper.
func New(member Member, now func() time.Time, logger *slog.Logger) *Keeper {
	return &Keeper{node: member, now: now, logger: logger, sender: newSender(Credentials{}, nil)}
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

	// An incident counts as abandoned if its alert's document no longer has its cause for the same
	// receiver. Test can open an incident at any time, so the incidents are taken first. Documents
	// that were read earlier could lack the cause of a newer incident.
	open := k.takeOpen()
	var documents []task.Document
	k.node.Inspect(func(state task.View) {
		documents = state.Documents(task.SpaceAlert, "" /* after */, MaxAlerts)
	})
	if len(documents)+len(open) == 0 {
		k.samples = nil
		k.readings.keepOnly(nil)
		return
	}

	// Followers take samples too, so that a new leader can compute failure rates at once.
	queues := k.meterQueues()
	now := k.now()
	k.samples.record(now, queues)
	if !k.node.Serving() {
		k.lastHeld = nil
		k.overflows = nil
		k.readings.keepOnly(nil)
		return
	}

	k.lookAtSchedules(ctx, documents)
	k.lookAtBackups(ctx)
	records := k.loadRecords(documents, now)
	k.readings.keepOnly(records)
	k.lookAtWarnings(ctx, records, queues)

	// Resolve the incidents of deleted or changed alerts before processAlert runs. An alert that was
	// created again may open the same incidents, and a later resolution would close them.
	k.resolveAbandoned(ctx, open, records, now)

	var group sync.WaitGroup
	for _, record := range records {
		group.Go(func() {
			err := k.processAlert(ctx, record, k.lastHeld[record.Name], queues, now)
			if err != nil && ctx.Err() == nil && !errors.Is(err, task.DocumentChanged) {
				k.logger.Warn("an alert is delayed", "alert", record.Name, "error", err)
			}
			k.remember(record, now)
		})
	}
	group.Wait()
}

// meterQueues measures all queues. It does so in steps, and releases the state's lock in between.
func (k *Keeper) meterQueues() (queues []task.QueueMeter) {
	const step = 500
	var from uint32
	for {
		k.node.Inspect(func(state task.View) { queues, from = state.MeterQueues(queues, from, step) })
		if from == 0 {
			return queues
		}
	}
}

// loadRecords parses the alerts. It rebuilds k.lastHeld and k.overflows, so that they keep only the
// alerts and causes that still exist.
func (k *Keeper) loadRecords(documents []task.Document, now time.Time) (records []*Record) {
	oldSeen := k.lastHeld
	oldOverflows := k.overflows
	k.lastHeld = map[string]map[string]time.Time{}
	k.overflows = map[string]*overflow{}

	for i := range documents {
		record, err := Parse(&documents[i])
		if err != nil {
			k.logger.Error("cannot read an alert record; the alert never fires",
				"alert", documents[i].Name, "error", err)
			continue
		}

		seen := map[string]time.Time{}
		for _, cause := range record.Causes {
			seen[cause.ID] = now
			if at, ok := oldSeen[record.Name][cause.ID]; ok && at.Before(now) {
				seen[cause.ID] = at
			}
		}
		k.lastHeld[record.Name] = seen
		k.overflows[record.Name] = cmp.Or(oldOverflows[record.Name], &overflow{})
		records = append(records, &record)
	}
	return records
}

// processAlert updates an alert's causes, and sends a notification if one is due. seen is the alert's
// part of k.lastHeld.
func (k *Keeper) processAlert(
	ctx context.Context,
	record *Record,
	seen map[string]time.Time,
	queues []task.QueueMeter,
	now time.Time,
) error {
	// Schedule problems that ended after record.Checked are still reported. An earlier version does
	// not set Checked, which would report old problems, and a rewind of the cluster's time leaves it
	// in the future, which would hide new ones. In both cases it restarts from the current Look.
	neverChecked := record.Checked == 0
	checkedInFuture := record.Checked > max(k.problemsReadAt, now.UnixMicro())
	restartChecked := len(record.Schedules) > 0 && (neverChecked || checkedInFuture)
	if restartChecked {
		record.Checked = k.problemsReadAt
	}

	// Find the causes that hold. admit folds those beyond the alert's limit into aggregates, and
	// announce marks the aggregates whose new members the receiver should be told of.
	found := append(k.findCauses(record, queues, now), k.scheduleCauses(record, now)...)
	anyEnded := slices.ContainsFunc(found, func(c Cause) bool { return c.endedAt != 0 })
	record.Checked = max(record.Checked, k.problemsReadAt)
	found, recounted := k.overflows[record.Name].admit(record, found, now.UnixMicro())
	record.announce(found, now)
	k.readings.set(record.Name, slices.Clone(found), now)

	// Compare them with the stored causes. A change gets a new notification ID. Otherwise, a
	// notification that is still undelivered is retried with the same ID.
	changed := k.updateCauses(record, seen, found, now)
	marked := k.markEnded(record, found, now)
	repeat := record.repeat(found, now)
	isNew := func(c Cause) bool { return c.New }
	hasNews := repeat || slices.ContainsFunc(record.Causes, isNew)
	if changed || (record.Due == "" && hasNews) {
		record.Due = record.notificationID(now)
	}

	// Without a notification, the record is written only if Checked must be stored, so that an ended
	// problem is not reported twice, if an aggregate's count or members have changed, or if a cause
	// has ended or returned.
	mustStore := anyEnded || restartChecked || recounted || marked
	if record.Due == "" && !mustStore {
		return nil
	}

	// Commit before sending. Only the current leader can commit, so only one member sends.
	err := k.commitRecord(ctx, record)
	if err != nil || record.Due == "" {
		return err
	}

	// Deliver the notification and commit the outcome. After a failure, Due stays set, so the next
	// Look tries again.
	if err := k.deliver(ctx, record, found, now); err == nil {
		record.Due = ""
		record.Shared = false
		record.Problem = ""
		record.SentAt = now.UTC().Truncate(time.Second)
	} else if record.Problem != err.Error() {
		k.logger.Warn("cannot deliver an alert notification; retrying",
			"alert", record.Name, "webhook", record.Webhook(), "error", err)
		record.Problem = err.Error()
	}
	return k.commitRecord(ctx, record)
}

// deliver sends the notification that is due, and notes in the record the changes that the receiver
// has accepted.
func (k *Keeper) deliver(ctx context.Context, record *Record, found []Cause, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 2*sendTimeout) // the next Look waits for this one
	defer cancel()

	current := record.forNotification(found)
	current.dashboard = k.dashboard
	k.addEvidence(ctx, current)
	k.addAcknowledgements(current)

	for _, notification := range current.buildMessages(k.node.Status().ClusterID, now) {
		if err := record.send(ctx, k.sender, notification); err != nil {
			return err
		}

		// Record what the receiver has accepted, so that later Looks report only what is newer.
		for _, cause := range notification.Causes {
			sent := findCause(record.Causes, cause.ID)
			switch observed := findCause(found, cause.ID); {
			case observed == nil: // not found by this Look, so it has no new details
			case cause.Condition != omitted:
				sent.Latest = observed.Latest
			case sent.New:
				// Only the message for an aggregate that is marked as new is certain to name its
				// new members.
				sent.Latest = now.UnixMicro()
				sent.Members = observed.Members
				sent.Reason = observed.Reason
			}
			sent.New = false
			sent.SentAt = now.UTC().Truncate(time.Second)
		}
		record.Causes = filterCauses(record.Causes, func(c Cause) bool {
			return findCause(notification.Resolved, c.ID) == nil
		})
	}
	return nil
}

// updateCauses adds and resolves an alert's causes, and reports whether it did either. A cause
// fires for at least ResolveDelay after its delivery, because Alertmanager notifies nobody of an
// alert that ends at once. For example, with a ResolveDelay of two minutes:
//
//	0:00  The condition holds. The cause is added as New, and is delivered.
//	0:10  The condition does not hold. The cause keeps firing.
//	0:50  The condition holds again, so the delay restarts. There is no change to report.
//	1:00  The condition does not hold, and stays that way.
//	2:50  The condition last held two minutes ago, so the cause is marked as Over.
func (k *Keeper) updateCauses(
	record *Record,
	seen map[string]time.Time,
	found []Cause,
	now time.Time,
) (changed bool) {
	// Add the causes that have begun, and note how recently the others held.
	for _, observed := range found {
		switch cause := findCause(record.Causes, observed.ID); {
		case cause == nil:
			observed.New = true
			record.Causes = append(record.Causes, observed)
			changed = true
		case cause.Over:
			// The cause has returned before its resolution was delivered. It keeps its queue, which
			// is one of the labels by which Alertmanager identifies the incident.
			observed.Queue = cause.Queue
			observed.New = true
			*cause = observed
			changed = true
		case observed.endedAt == 0: // the condition still holds
			seen[observed.ID] = now
		case observed.endedAt > seen[observed.ID].UnixMicro(): // it ended later than was known
			seen[observed.ID] = time.UnixMicro(observed.endedAt)
		}
	}

	// Resolve the causes that have not held for ResolveDelay. A schedule's cause is resolved at once
	// if the schedule has a different cause, or if an operator has acknowledged the problem. The
	// delay restarts while a cause is undelivered, or while its condition cannot be measured.
	for i := range record.Causes {
		cause := &record.Causes[i]
		replaced := cause.Schedule != "" && slices.ContainsFunc(found, func(other Cause) bool {
			return other.Schedule == cause.Schedule && other.ID != cause.ID
		})
		acknowledged := k.acknowledged[cause.Schedule] && findCause(found, cause.ID) == nil
		delayPassed := now.Sub(seen[cause.ID]) >= ResolveDelay

		switch {
		case cause.New || k.isUnknown(cause, now):
			seen[cause.ID] = now
		case !cause.Over && (replaced || acknowledged || delayPassed):
			cause.Over = true
			changed = true
		}
	}
	return changed
}

// isUnknown reports whether the condition of a cause cannot be measured now.
func (k *Keeper) isUnknown(cause *Cause, now time.Time) bool {
	rateUnknown := cause.Condition == FailureRate && k.samples.incomplete(now)
	return rateUnknown || k.backupVerdicts[cause.Condition].Unknown
}

// findCauses returns the conditions that hold now, sorted by queue name.
func (k *Keeper) findCauses(
	record *Record,
	queues []task.QueueMeter,
	now time.Time,
) (found []Cause) {
	coversAllQueues := len(record.Queues) == 0 || slices.Contains(record.Queues, "*")
	if coversAllQueues {
		found = slices.Concat(k.clockCauses(now), k.damageCauses(now), k.backupCauses(now))
	}

	for i := range queues {
		queue := &queues[i]
		if !record.covers(queue.Name) {
			continue
		}
		add := func(condition string, value float64) {
			found = append(found, Cause{
				Queue:     queue.Name,
				Condition: condition,
				Value:     value,
				Since:     now.UTC().Truncate(time.Second),
			})
		}

		if record.FailureRate != nil {
			rate, ok := k.samples.failureRate(queue, k.breakerTasks(queue))
			if ok && rate > *record.FailureRate {
				add(FailureRate, rate)
			}
		}
		if record.Age != nil {
			if age := k.oldestAge(queue, *record.Age, now); age.Seconds() > *record.Age {
				add(Age, age.Truncate(time.Second).Seconds())
			}
		}
		count := queue.Live[task.DeadLetter]
		if record.DeadLetters != nil && count > *record.DeadLetters {
			add(DeadLetters, float64(count))
		}
		if record.QueueWarnings {
			found = append(found, k.warningCauses(queue.Name, now)...)
		}
	}

	slices.SortStableFunc(found, func(a, b Cause) int { return strings.Compare(a.Queue, b.Queue) })
	return found
}

// commitRecord writes a record unless it has changed since it was read or last written, and updates
// its revision.
func (k *Keeper) commitRecord(ctx context.Context, record *Record) error {
	cmd, err := record.Put(record.revision)
	if err != nil {
		return err
	}

	result, err := node.Propose(ctx, k.node, cmd, true /* urgent */)
	if err != nil {
		return err
	}
	if err := result.Items[0].Code.Err(); err != nil {
		return err
	}
	record.revision = result.Items[0].Other // for PutDocument, Other is the new revision
	return nil
}

// Test sends a test notification. A PagerDuty incident does not end by itself, so for PagerDuty the
// test is also stored as a cause. No condition matches that cause, so a later Look resolves it.
func (k *Keeper) Test(ctx context.Context, record *Record) error {
	record.dashboard = k.dashboard
	notification := record.buildMessage(test, k.node.Status().ClusterID, k.now())
	notification.ID = record.Name + "-test-" + strconv.FormatInt(k.now().UnixMilli(), 36)
	if err := record.send(ctx, k.sender, notification); err != nil {
		return err
	}
	if record.Format != FormatPagerDuty || findCause(record.Causes, test) != nil {
		return nil
	}

	record.Causes = append(record.Causes, Cause{ID: test, Condition: test})
	// If the cause is not stored, the next Look resolves the incident as abandoned.
	_ = k.commitRecord(ctx, record)
	opened := &Record{
		Name:   record.Name,
		Format: record.Format,
		URL:    record.URL,
		Causes: record.Causes[len(record.Causes)-1:],
	}
	k.remember(opened, k.now())
	return nil
}

// Undelivered counts the alerts whose last notification failed, or whose record cannot be read.
func Undelivered(member node.Inspector) (count int) {
	var documents []task.Document
	member.Inspect(func(state task.View) {
		documents = state.Documents(task.SpaceAlert, "" /* after */, MaxAlerts)
	})
	for i := range documents {
		if record, err := Parse(&documents[i]); err != nil || record.Problem != "" {
			count++
		}
	}
	return count
}
