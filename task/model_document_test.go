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
var documentSpaces = []task.DocumentSpace{task.SpaceToken, task.SpaceSetting, 200}

var documentNames = []string{"a", "b", "ä", "c/1"}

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
			page := r.machine.Documents(space, after, 2)
			got = append(got, page...)
			if len(page) < 2 {
				break
			}
			after = page[1].Name
		}
		same(t, "documents", got, want)
		for _, name := range documentNames {
			d, ok := r.machine.Document(space, name)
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
