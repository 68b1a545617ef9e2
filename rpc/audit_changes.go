package rpc

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/changes"
	"github.com/rowlock/rowlock/rpc/internal/queues"
	"github.com/rowlock/rowlock/rpc/internal/schedules"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// An audit record is committed together with its command, so what the command changes is worked
// out just before it is proposed: the settings of its resource are read from the state, and compared
// with those that the command will leave. Package changes decides which values may be shown.

// describeCommand adds to an audit note what a command is about to change. It leaves the note as it
// is unless the command changes the settings of a resource.
func describeCommand(state task.View, command task.Command, note *node.Description) {
	var before, after changes.Settings
	switch c := task.Inner(command).(type) {
	case *task.PutDocument:
		before = storedDocumentSettings(state, c.Space, c.Name)
		after = documentSettings(state, &task.Document{Space: c.Space, Name: c.Name, Body: c.Body})
	case *task.DeleteDocument:
		before = storedDocumentSettings(state, c.Space, c.Name)

	case *task.SetQueue:
		queue, _ := state.Queue(c.Queue)
		before = queueSettings(&queue.Settings)
		c.CopyTo(&queue.Settings)
		after = queueSettings(&queue.Settings)
	case *task.DeleteQueue:
		queue, _ := state.Queue(c.Queue)
		before = queueSettings(&queue.Settings)
	case *task.SetKeyLimits:
		before, after = keySettings(state, c)

	case *task.HoldTasks:
		before, after = holdSettings(state, c)
	case *task.LiftHold:
		if hold, ok := state.HoldOf(c.Queue, c.Target); ok {
			before = heldUntil(hold.Until)
		}

	case *task.PutSchedule:
		before = storedScheduleSettings(state, c.Name)
		next := schedules.Preview(c)
		stored, _ := state.Schedule(c.Name)
		next.Paused = next.Paused || stored.Paused // a paused schedule stays paused
		after = scheduleSettings(next)
	case *task.DeleteSchedule:
		before = storedScheduleSettings(state, c.Name)

	case *task.DrainSession:
		before, after = sessionSettings(state, c.Session, "draining", note)
	case *task.CloseSession:
		before, after = sessionSettings(state, c.Session, "evicted", note)

	default:
		return
	}
	note.Changes = changes.Between(before, after)
}

// withOwner adds the owner of a declaration to the settings of its object.
func withOwner(settings changes.Settings, declared task.Declaration) changes.Settings {
	if declared != "" {
		settings.Show("owner", changes.Quote(declared.Owner()))
	}
	return settings
}

func queueSettings(settings *task.QueueSettings) changes.Settings {
	return withOwner(changes.Of(queues.ViewSettings(settings)), settings.Declared)
}

func storedDocumentSettings(state task.View, space task.DocumentSpace, name string) changes.Settings {
	document, ok := state.Document(space, name)
	if !ok {
		return nil
	}
	return documentSettings(state, &document)
}

// documentSettings returns the settings of a quota, an alert or a token. An unreadable one has none.
func documentSettings(state task.View, document *task.Document) changes.Settings {
	switch document.Space {
	case task.SpaceQuota:
		if limits, declared, ok := task.ReadQuotaBody(document.Body); ok {
			settings := changes.Of(queues.ViewQuotaLimits(&limits))
			maps.Copy(settings, changes.Of(&pb.Quota{ManagedBy: declared.Owner()}))
			return settings
		}
	case task.SpaceAlert:
		if record, err := alert.Parse(document); err == nil {
			settings := changes.Of(viewAlertSettings(&record))
			settings.Hide("url", record.URL) // the webhook has only its host
			return withOwner(settings, record.Declared)
		}
	case task.SpaceToken:
		if record, err := access.Parse(*document); err == nil {
			record.Prune(time.UnixMicro(state.Now())) // the removal of an expired token changes nothing
			return tokenSettings(&record)
		}
	}
	return nil
}

// tokenSettings returns the settings of a name. Each of its tokens appears with its public ID.
func tokenSettings(record *access.Record) changes.Settings {
	view := viewToken(record)
	settings := changes.Of(&pb.Token{
		Description: view.GetDescription(),
		MaxRate:     view.GetMaxRate(),
		Subject:     view.GetSubject(),
		Group:       view.GetGroup(),
		ExpiresAt:   view.GetExpiresAt(),
	})

	queuesByRole := map[access.Role][]string{}
	for _, grant := range record.Grants {
		queuesByRole[grant.Role] = append(queuesByRole[grant.Role], cmp.Or(strings.Join(grant.Queues, ", "), "*"))
	}
	for role, queues := range queuesByRole {
		settings.Show("grants."+string(role), strings.Join(queues, ", "))
	}

	for i := range record.Tokens {
		token := &record.Tokens[i]
		validity := "valid"
		if !token.ExpiresAt.IsZero() {
			validity = "valid until " + token.ExpiresAt.UTC().Format(time.RFC3339)
		}
		settings.Show("token "+token.ID, validity)
	}
	return settings
}

// keySettings returns the limits of the fair keys that a command changes.
func keySettings(state task.View, c *task.SetKeyLimits) (before, after changes.Settings) {
	before = changes.Settings{}
	after = changes.Settings{}
	for _, change := range c.Keys {
		limits := state.FairKey(c.Queue, change.Key).Limits
		addTo := func(all changes.Settings) {
			view := &pb.FairKey{MaxRunning: limits.MaxRunning, Rate: queues.ViewRate(limits.Rate)}
			for path, value := range changes.Of(view) {
				all[changes.Quote(change.Key)+"."+path] = value
			}
		}

		addTo(before)
		if change.SetMaxRunning {
			limits.MaxRunning = change.Limits.MaxRunning
		}
		if change.SetRate {
			limits.Rate = change.Limits.Rate
		}
		addTo(after)
	}
	return before, after
}

// holdSettings returns the end of a target's hold. It omits the reason, which a handler may have
// written.
func holdSettings(state task.View, c *task.HoldTasks) (before, after changes.Settings) {
	until := task.Time(0)
	if c.For != 0 {
		until = state.Now() + c.For
	}
	hold, held := state.HoldOf(c.Queue, c.Target)
	if !held {
		return nil, heldUntil(until)
	}
	if hold.Until == 0 || (until != 0 && until < hold.Until) { // a hold is never shortened
		until = hold.Until
	}
	return heldUntil(hold.Until), heldUntil(until)
}

func heldUntil(until task.Time) changes.Settings {
	end := "lifted"
	if until != 0 {
		end = message.FormatTime(until)
	}
	settings := changes.Settings{}
	settings.Show("hold", "until "+end)
	return settings
}

func storedScheduleSettings(state task.View, name string) changes.Settings {
	schedule, ok := state.Schedule(name)
	if !ok {
		return nil
	}
	return scheduleSettings(&schedule)
}

// scheduleSettings returns a schedule's definition, without its progress.
func scheduleSettings(schedule *task.Schedule) changes.Settings {
	view := schedules.View(&task.Schedule{
		Spec:     schedule.Spec,
		Policy:   schedule.Policy,
		Template: schedule.Template,
		Group:    schedule.Group,
		Paused:   schedule.Paused,
	}, true /* whole */)
	view.Description = "" // it repeats the expression
	return withOwner(changes.Of(view), schedule.Declared)
}

// sessionSettings returns the state of a worker's session, and makes the worker the note's target.
func sessionSettings(
	view task.View, id uint64, next string, note *node.Description,
) (before, after changes.Settings) {
	session, open := view.Session(id)
	if !open {
		return nil, nil
	}
	if session.Worker != "" {
		note.Names = "worker " + session.Worker
	}

	state := "open"
	if session.Draining {
		state = "draining"
	}
	path := fmt.Sprint("session ", id)
	before = changes.Settings{}
	before.Show(path, state)
	after = changes.Settings{}
	after.Show(path, next)
	return before, after
}
