package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rowlock/rowlock/task"
)

// An alert names up to maxCauses causes that concern queues and schedules. Further causes are
// members of an aggregate: one of up to maxGroups groups, each for one queue and error, or else the
// summary. An aggregate is a cause whose condition is omitted.
const (
	maxCauses, maxGroups = 50, 25
	// maxMembersNamed is how many members an aggregate names.
	maxMembersNamed = 5
	// groupEvery and summaryEvery are the minimum intervals between notifications of an aggregate's
	// new members. New members of a group have a known error, whereas those of the summary may have
	// any error.
	groupEvery, summaryEvery = 10 * time.Minute, ResolveDelay
	// maxCauseBytes and maxGroupBytes are upper bounds for a stored cause and group without their
	// reasons. reservedBytes is for the summaries, the causes that concern the cluster, and the
	// record's other fields.
	maxCauseBytes, maxGroupBytes, reservedBytes = 630, 410, 4 << 10
)

// overflow is what the leader remembers of an alert's aggregates. A record has no room for their
// members, so it stores only a digest, from which the next leader learns whether the members are
// those that the receiver knows.
type overflow struct {
	place      map[string]string     // by member ID, the key of its aggregate
	aggregates map[string]*aggregate // by key: the ID of a group, or omitted for the summary
}

// aggregate collects the members of a group or of the summary.
type aggregate struct {
	members []*Cause  // the newest first
	joined  task.Time // when a member last joined
	newest  []string  // the IDs of the members that joined last, up to maxMembersNamed
}

func (c *Cause) isGroup() bool   { return c.Condition == omitted && c.Queue != "" }
func (c *Cause) isSummary() bool { return c.Condition == omitted && c.Queue == "" }

// admit gives the causes their IDs, and replaces those for which the alert has no room with
// aggregates. It reports whether it changed a stored aggregate.
func (o *overflow) admit(r *Record, found []Cause, now task.Time) (admitted []Cause, changed bool) {
	before := *o
	admitted, keys := o.divide(r, found)
	for _, key := range keys {
		a := o.aggregates[key]
		stored := r.aggregate(key)
		a.track(key, &before, now)
		c := a.cause(key)
		if stored != nil {
			// The digest omits the members that have ended.
			ended := slices.ContainsFunc(a.members, func(member *Cause) bool { return member.endedAt != 0 })
			if before.aggregates[key] == nil && c.Members == stored.Members && !ended {
				a.joined = min(stored.Latest, now)
			}
			c.ID = stored.ID
			c.Latest = a.joined
			changed = stored.follow(&c) || changed
		}
		admitted = append(admitted, c)
	}
	return admitted, changed
}

// divide returns the causes that the alert names, and assigns the others to aggregates, whose keys
// it returns. A cause stays in its aggregate when there is room again, so that the recovery from an
// outage opens no incidents.
func (o *overflow) divide(r *Record, found []Cause) (named []Cause, keys []string) {
	was := o.place
	o.place = map[string]string{}
	o.aggregates = map[string]*aggregate{}
	room := maxCauses - len(filterCauses(r.Causes, func(c Cause) bool { return c.Queue != "" && !c.isGroup() }))
	groupRoom := r.groupLimit() - len(filterCauses(r.Causes, func(c Cause) bool { return c.isGroup() }))
	for i := range found {
		c := &found[i]
		c.ID = c.identity()
		if c.Queue == "" || findCause(r.Causes, c.ID) != nil {
			named = append(named, *c)
			continue
		}
		key := omitted + "/" + digest(c.Queue+" "+c.Condition+" "+cmp.Or(c.fingerprint, c.Verdict))
		switch {
		case was[c.ID] == omitted, was[c.ID] != "" && c.endedAt != 0 && r.aggregate(was[c.ID]) != nil:
			key = was[c.ID]
		case o.aggregates[key] != nil, findCause(r.Causes, key) != nil:
		case room > 0:
			room--
			named = append(named, *c)
			continue
		case groupRoom > 0:
			groupRoom--
		default:
			key = omitted
		}
		if o.aggregates[key] == nil {
			o.aggregates[key] = &aggregate{}
			keys = append(keys, key)
		}
		o.place[c.ID] = key
		o.aggregates[key].members = append(o.aggregates[key].members, c)
	}
	return named, keys
}

// aggregate returns the stored group or summary with a key, or nil. A summary that has been
// replaced precedes its successor.
func (r *Record) aggregate(key string) *Cause {
	for i := range slices.Backward(r.Causes) {
		if c := &r.Causes[i]; (c.ID == key && c.isGroup()) || (key == omitted && c.isSummary()) {
			return c
		}
	}
	return nil
}

// groupLimit returns maxGroups, or less if long conditions leave no room for that many in the record.
func (r *Record) groupLimit() int {
	free := maxRecordBytes - reservedBytes - maxCauses*maxCauseBytes - len(r.settings())
	return min(maxGroups, free/maxGroupBytes)
}

// track notes whether members have joined since the previous evaluation, and puts those that joined
// last first.
func (a *aggregate) track(key string, before *overflow, now task.Time) {
	if old := before.aggregates[key]; old != nil {
		a.joined = min(old.joined, now)
		a.newest = old.newest
	}
	slices.SortStableFunc(a.members, func(x, y *Cause) int { return cmp.Compare(y.Latest, x.Latest) })
	var joining, recent, others []*Cause
	for _, c := range a.members {
		switch {
		case before.place[c.ID] != key:
			joining = append(joining, c)
			a.joined = now
		case slices.Contains(a.newest, c.ID):
			recent = append(recent, c)
		default:
			others = append(others, c)
		}
	}
	slices.SortFunc(recent, func(x, y *Cause) int { return slices.Index(a.newest, x.ID) - slices.Index(a.newest, y.ID) })
	a.members = slices.Concat(joining, recent, others)
	a.newest = nil
	for _, c := range a.members[:min(len(a.members), maxMembersNamed)] {
		a.newest = append(a.newest, c.ID)
	}
}

// cause returns the aggregate as a cause, with the task of its newest member. Members that have
// ended count only if all have.
func (a *aggregate) cause(key string) Cause {
	first := a.members[0]
	c := Cause{ID: key, Condition: omitted, Since: first.Since, TaskID: first.TaskID, Latest: a.joined}
	if key != omitted {
		c.Queue = first.Queue
		c.Verdict = first.Verdict
	}
	var sum uint64
	for _, member := range a.members {
		c.endedAt = max(c.endedAt, member.endedAt)
		if member.endedAt == 0 {
			c.Value++
			sum += xxhash.Sum64String(member.ID)
		}
	}
	if c.Value > 0 {
		c.endedAt = 0
	} else {
		c.Value = float64(len(a.members))
	}
	var names []string
	for _, member := range a.members[:len(a.newest)] {
		if member.endedAt != c.endedAt && c.endedAt == 0 {
			names = append(names, member.shortName()+" (ended)")
		} else {
			names = append(names, member.shortName())
		}
	}
	c.Members = strconv.FormatUint(sum, 36)
	c.Reason = clipReason("The newest: " + strings.Join(names, ", ") + ". " + cmp.Or(first.Reason, first.String()))
	return c
}

// follow updates a stored aggregate's count and digest, and reports whether either changed. The
// digest is empty while the receiver has not been told of a member.
func (c *Cause) follow(found *Cause) bool {
	members := found.Members
	if found.Latest > c.Latest {
		members = ""
	}
	changed := c.Value != found.Value || c.Members != members
	c.Value = found.Value
	c.Members = members
	return changed
}

// announce marks the aggregates with new members as new, unless the receiver was told of them too
// recently. PagerDuty and Alertmanager notify nobody of an incident that is already open, so for
// them a new summary replaces the old one.
func (r *Record) announce(found []Cause, now time.Time) {
	for i := range found {
		f := &found[i]
		c := findCause(r.Causes, f.ID)
		if f.Condition != omitted || c == nil || c.New || c.Over {
			continue
		}
		every := groupEvery
		if c.isSummary() {
			every = summaryEvery
		}
		// After a rewind of the time, no new member seems to be later than the last notification.
		if quiet := now.Sub(time.UnixMicro(c.Latest)); quiet > -every && (quiet < every || f.Latest <= c.Latest) {
			continue
		}
		if !c.isSummary() || !r.hasIncidents() {
			c.New = true
			continue
		}
		c.Over = true
		f.ID = omitted + "/" + strconv.FormatInt(now.Unix(), 36)
	}
}

// aggregateText describes a cause whose condition is omitted. Its first line names the newest member.
func (c *Cause) aggregateText() string {
	text := fmt.Sprintf("%.0f more causes, which exceed the limits of one alert. ", c.Value)
	if c.isGroup() {
		text = fmt.Sprintf("%s: %.0f more causes with the same error. ", c.Queue, c.Value)
	}
	if c.Value == 1 {
		text = strings.NewReplacer("causes, which exceed", "cause, which exceeds", "causes with the same error", "cause").Replace(text)
	}
	text += strings.Join(strings.Fields(c.Reason), " ")
	if c.Error != "" {
		text += " Error: " + c.Error
	}
	return text + c.outputText()
}
