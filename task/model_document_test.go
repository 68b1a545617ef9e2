package task_test

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rowlock/rowlock/task"
)

// documentSpaces are the spaces that the tests use, including one that this version does not know.
var documentSpaces = []task.DocumentSpace{task.SpaceToken, task.SpaceSetting, task.SpaceQuota, task.SpaceQuota, 200}

var documentNames = []string{"a", "b", "ä", "c/1", "*", "*a*"}

func (m *model) document(space task.DocumentSpace, name string) *task.Document {
	for _, d := range m.documents {
		if d.Space == space && d.Name == name {
			return d
		}
	}
	return nil
}

// expected reports whether a document satisfies a revision condition, and otherwise returns the refusal.
func expected(d *task.Document, revision uint64) (task.Item, bool) {
	now := task.NoRevision
	if d != nil {
		now = d.Revision
	}
	if revision == task.AnyRevision || revision == now {
		return task.Item{}, true
	}
	if d == nil {
		now = 0
	}
	return task.Item{Code: task.DocumentChanged, Other: now}, false
}

func (m *model) putDocument(c *task.PutDocument) task.Item {
	if c.Space == 0 || c.Name == "" || len(c.Name) > 256 || strings.IndexFunc(c.Name, unicode.IsControl) >= 0 || !utf8.ValidString(c.Name) {
		return task.Item{Code: task.Invalid}
	}
	d := m.document(c.Space, c.Name)
	if refused, ok := expected(d, c.If); !ok {
		return refused
	}
	if len(c.Body) > 64<<10 {
		return task.Item{Code: task.DocumentsFull}
	}
	if d == nil {
		d = &task.Document{Space: c.Space, Name: c.Name}
		m.documents = append(m.documents, d)
	}
	m.lastToken++
	d.Revision, d.ChangedAt, d.Body = m.lastToken, m.now, c.Body
	return task.Item{Other: d.Revision}
}

func (m *model) deleteDocument(c *task.DeleteDocument) task.Item {
	d := m.document(c.Space, c.Name)
	if refused, ok := expected(d, c.If); !ok {
		return refused
	}
	if d != nil {
		m.lastToken++
		m.documents = slices.DeleteFunc(m.documents, func(x *task.Document) bool { return x == d })
	}
	return task.Item{}
}

// compareDocuments reads all spaces, page by page and one by one.
func compareDocuments(t reporter, r *replica, m *model) {
	t.Helper()
	for _, space := range append(documentSpaces, task.SpaceView) {
		var want, got []task.Document
		for _, d := range m.documents {
			if d.Space == space {
				want = append(want, *d)
			}
		}
		slices.SortFunc(want, func(a, b task.Document) int { return cmp.Compare(a.Name, b.Name) })
		for after := ""; ; {
			page := r.machine.View().Documents(space, after, 2)
			got = append(got, page...)
			if len(page) < 2 {
				break
			}
			after = page[1].Name
		}
		same(t, "documents", got, want)
		for _, name := range documentNames {
			d, ok := r.machine.View().Document(space, name)
			want := m.document(space, name)
			if ok != (want != nil) {
				t.Fatalf("document %s of space %d: there: %v", name, space, ok)
			} else if ok {
				same(t, "document", d, *want)
			}
		}
	}
}

func (r random) documentName() (task.DocumentSpace, string) {
	return some(r, "space", documentSpaces...), some(r, "document", documentNames...)
}

// expectation draws a revision condition, which is usually satisfied.
func (r random) expectation(d *task.Document) uint64 {
	if d != nil && r.number("as it is", 0, 2) > 0 {
		return d.Revision
	}
	return some(r, "revision", task.AnyRevision, task.AnyRevision, task.NoRevision, 1)
}

func (r random) putDocument() task.Command {
	c := &task.PutDocument{Body: []byte(some(r, "body", "", "x", "quite long a body"))}
	c.Space, c.Name = r.documentName()
	if c.Space == task.SpaceQuota { // only the leader enforces these limits, but Check recounts their use
		c = task.PutQuota(c.Name, task.QuotaLimits{MemoryBytes: 1, PayloadBytes: 1, Schedules: 1}, "", 0)
	}
	c.If = r.expectation(r.m.document(c.Space, c.Name))
	if r.number("good name", 0, 20) == 20 {
		c.Name = some(r, "bad name", "", "a\nb", "\xff", strings.Repeat("x", 257))
	}
	return c
}

func (r random) deleteDocument() task.Command {
	c := &task.DeleteDocument{}
	c.Space, c.Name = r.documentName()
	c.If = r.expectation(r.m.document(c.Space, c.Name))
	return c
}

const auditKept = 400 * day

// audited applies a command and records its result, unless it is replayed or must be proposed again.
func (m *model) audited(c *task.Audited) task.Result {
	r := task.AuditRecord{Sequence: 1, Position: task.EndOf(m.index), Time: m.now, AuditNote: c.Note}
	if n := len(m.audits); n > 0 {
		r.Sequence = m.audits[n-1].Sequence + 1
	}
	r.Who, r.Reason = r.Who[:min(len(r.Who), 256)], r.Reason[:min(len(r.Reason), 1024)]
	if m.level < 6 {
		r.Team, r.Queues = "", ""
	}
	var result task.Result
	if c.Command != nil {
		q, repeatable := c.Command.(*task.Request)
		repeated := repeatable && m.recorded(q) != nil
		so := m.isNoOp(task.Inner(c.Command))
		m.action = &c.Note
		result = m.execute(c.Command)
		m.action = nil
		lostRace := m.level >= etagsLevel && len(result.Items) == 1 && result.Items[0].Code == task.DocumentChanged
		if repeated || lostRace || result.Code == task.ResolveAgain {
			return result
		}
		if r.Code, r.Changed = outcomeOf(task.Inner(c.Command), result); so {
			r.Changed = 0
		}
	}
	m.audits = append(m.audits, r)
	m.forgetAudits()
	return result
}

// isNoOp reports whether a command requests a setting that is already in effect.
func (m *model) isNoOp(c task.Command) bool {
	switch c := c.(type) {
	case *task.ResumeCluster:
		return !m.suspended()
	case *task.SetQueueMode:
		return slices.ContainsFunc(m.allQueues(), func(q *modelQueue) bool { return q.Name == c.Queue && q.Mode == c.Mode })
	case *task.HoldTasks:
		q := m.queue(c.Queue)
		return q != nil && !q.accepts(m.holdOfCommand(c))
	case *task.LiftHold:
		q := m.queue(c.Queue)
		return q == nil || q.holds[c.Target] == task.ActiveHold{} && q.openBreaker(c.Target) == nil
	case *task.SetSchedulePaused:
		s := m.schedule(c.Name)
		return s != nil && s.Paused == c.Paused && (s.Paused || s.Ended == task.NotEnded)
	case *task.DrainSession:
		s := m.session(c.Session)
		return s != nil && s.Draining
	}
	return false
}

// outcomeOf returns the code and the number of changes for a command's audit record.
func outcomeOf(c task.Command, r task.Result) (task.Code, uint32) {
	if r.Code.Err() != nil {
		return r.Code, 0
	}
	done := uint32(0)
	for _, i := range r.Items {
		if i.Code.Err() == nil {
			done++
		}
	}
	switch {
	case len(r.Items) == 0:
		return task.OK, 1
	case done == 0:
		return r.Items[0].Code, 0
	}
	switch c.(type) {
	case *task.PurgeQueue, *task.CancelBatch, *task.CancelWorkflow:
		done = uint32(r.Items[0].Other)
	}
	return task.OK, done
}

// forgetAudits drops expired records, except the newest.
func (m *model) forgetAudits() {
	for len(m.audits) > 1 && m.audits[0].Time+auditKept <= m.now {
		m.audits = m.audits[1:]
	}
}

// compareAudit reads the audit in both directions, page by page.
func compareAudit(t reporter, r *replica, m *model) {
	t.Helper()
	first, before := r.machine.View().AuditChain()
	if len(m.audits) > 0 {
		same(t, "sequence of the first audit record", first, m.audits[0].Sequence)
	}
	all := r.machine.View().Audit(0, 1000)
	if err := task.VerifyAudit(before, all); err != nil {
		t.Fatalf("verify the audit: %v", err)
	}
	var up, down []task.AuditRecord
	for cursor := uint64(0); ; cursor = up[len(up)-1].Sequence {
		page := r.machine.View().Audit(cursor, 3)
		if up = append(up, page...); len(page) < 3 {
			break
		}
	}
	for at := uint64(0); ; at = down[len(down)-1].Sequence {
		page := r.machine.View().AuditBefore(at, 3)
		if down = append(down, page...); len(page) < 3 {
			break
		}
	}
	slices.Reverse(down)
	same(t, "the audit in pages", up, all)
	same(t, "the audit from its end", down, all)
	for i := range all {
		all[i].Hash = [32]byte{}
	}
	same(t, "the audit", all, m.audits)
}

func (r random) note() task.AuditNote {
	return task.AuditNote{
		Who: some(r, "who", "ada", "", strings.Repeat("w", 300)), From: "127.0.0.1", Action: "purge", Target: some(r, "target", "q", ""),
		Reason: some(r, "reason", "", "a test", strings.Repeat("r", 1100)),
	}
}

// audited draws an Audited inside a Request, around a Request, or without a command.
func (r random) audited() task.Command {
	c := &task.Audited{Note: r.note()}
	if r.m.level >= 6 && c.Note.Who == "ada" {
		c.Note.Team, c.Note.Queues = "a.*", task.Team(c.Note.Target)
	}
	switch r.number("audited", 0, 4) {
	case 0:
		c.Note.Outcome = "done"
	case 1:
		c.Command = r.request(r.command(false))
	case 2:
		c.Command = r.command(false)
		return r.request(c)
	default:
		c.Command = r.command(false)
	}
	return c
}
