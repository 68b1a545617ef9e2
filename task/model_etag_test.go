package task_test

import (
	"cmp"

	"github.com/rowlock/rowlock/task"
)

const etagsLevel = 15

// knowsETags reports whether the model's level supports a condition and a declaration.
func (m *model) knowsETags(condition task.ETag, declared task.Declaration) bool {
	return m.level >= etagsLevel || (condition == task.AnyETag && declared == "")
}

// refusalOf returns the result of a write whose condition does not hold.
func refusalOf(condition task.ETag) task.Result {
	if condition == task.NoETag {
		return task.Result{Code: task.AlreadyExists}
	}
	return task.Result{Code: task.DocumentChanged}
}

func (s *modelSchedule) etag() task.ETag {
	if s == nil {
		return task.NoETag
	}
	return task.ETagOfSchedule(&s.Schedule)
}

// etagAfter returns the tag that a schedule, which may be nil, has after a put with the given declaration.
func (s *modelSchedule) etagAfter(c *task.PutSchedule, declared task.Declaration) task.ETag {
	after := task.Schedule{Spec: c.Spec, Policy: c.Policy, Template: c.Template, Group: c.Group, Declared: declared}
	after.Policy.Ledger = cmp.Or(c.Policy.Ledger, 100)
	after.Paused = c.Paused || (s != nil && s.Paused)
	return task.ETagOfSchedule(&after)
}

// putWithoutEdit returns the result of a put that is refused, or that changes only the declaration.
func (m *model) putWithoutEdit(c *task.PutSchedule) (result task.Result, done bool) {
	s := m.schedule(c.Name)
	if !m.knowsETags(c.If, c.Declared) {
		return task.Result{Code: task.Invalid}, true
	}
	if c.If != task.AnyETag && c.If != s.etag() && s.etagAfter(c, c.Declared) != s.etag() {
		return refusalOf(c.If), true
	}
	if s == nil {
		return result, false
	}

	takesNext := !s.Paused && !c.Paused && (s.Spec != c.Spec || s.Ended != task.NotEnded)
	if m.level >= etagsLevel && takesNext && c.Next != 0 && c.Next <= m.now && (s.Next == 0 || s.Next > c.Next) {
		return task.Result{Code: task.ResolveAgain}, true
	}
	if c.Declared != s.Declared && s.etagAfter(c, s.Declared) == s.etag() {
		s.Declared = c.Declared
		return task.Result{Items: []task.Item{{ID: s.ID, Other: s.Revision}}}, true
	}
	return result, false
}

func (m *model) queueSettings(name string) task.QueueSettings {
	if q := m.queue(name); q != nil {
		return q.Settings
	}
	return task.QueueSettings{}
}

// isOutdated reports whether a change of settings is refused because of its condition.
func (m *model) isOutdated(c *task.SetQueue) bool {
	before := m.queueSettings(c.Queue)
	after := before
	c.CopyTo(&after)
	return c.If != task.AnyETag && c.If != before.ETag() && after.ETag() != before.ETag()
}

// condition draws no condition, the one that holds, or one that may not.
func (r random) condition(current task.ETag) task.ETag {
	if r.m.level < etagsLevel {
		return task.AnyETag
	}
	return some(r, "condition", task.AnyETag, task.AnyETag, task.AnyETag, current, current, task.NoETag, 7)
}

func (r random) declaration() task.Declaration {
	if r.m.level < etagsLevel {
		return ""
	}
	return some[task.Declaration](r, "declaration", "", "", "shop", "shop rate=x")
}

// declareQueue draws a conditional change of a queue's declaration and of a setting.
func (r random) declareQueue() task.Command {
	name := some(r, "queue", queueNames...)
	current := r.m.queueSettings(name)
	return &task.SetQueue{
		Queue:    name,
		Fields:   some(r, "fields", task.FieldDeclared, task.FieldMaxAttempts, task.FieldDeclared|task.FieldMaxAttempts),
		Settings: task.QueueSettings{MaxAttempts: some(r, "max attempts", uint16(0), 3), Declared: r.declaration()},
		If:       r.condition(current.ETag()),
	}
}

// declareSchedule draws a conditional put, often of the definition that is stored.
func (r random) declareSchedule(name string) task.Command {
	s := r.m.schedule(name)
	c := r.putSchedule(name).(*task.PutSchedule)
	if s != nil && r.m.level >= etagsLevel && r.number("same definition", 0, 2) == 0 {
		c.Spec = s.Spec
		c.Policy = s.Policy
		c.Template = s.Template
		c.Group = s.Group
	}
	c.Declared = r.declaration()
	c.If = r.condition(s.etag())
	return c
}
