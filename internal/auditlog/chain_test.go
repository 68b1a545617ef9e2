package auditlog

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestEvictionIsDistinguishedFromTampering verifies a log in which one team's flood has left gaps between another team's three records.
func TestEvictionIsDistinguishedFromTampering(t *testing.T) {
	m := task.NewMachine()
	entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: 1}), &task.RaiseFeatureLevel{Level: task.SupportedLevel})
	for i := range 1100 {
		note := task.AuditNote{Team: "billing.*", Target: strings.Repeat("t", 16<<10)}
		if i < 6 && i%2 == 0 {
			note = task.AuditNote{Team: "mail.*", Who: "ada"}
		}
		entry = task.AppendCommand(entry, &task.Audited{Note: note})
	}
	m.BeginEntry(1)
	if _, _, err := m.Apply(1, entry, false); err != nil {
		t.Fatal(err)
	}
	var views []*rowlockv1.AuditRecord
	for _, r := range slices.Concat(m.View().KeptAudit(0, 10), m.View().Audit(0, 2000)) {
		views = append(views, message.ViewAudit(&r))
	}
	_, before := m.View().AuditChain()
	type records = []render.AuditRecord
	without := func(from, to int) func(records) records {
		return func(all records) records { return slices.Delete(all, from, to) }
	}
	for name, test := range map[string]struct {
		change      func(records) records
		live, valid bool
	}{
		"the cluster's log":              {without(0, 0), true, true},
		"an export":                      {without(0, 0), false, true},
		"an audit file":                  {without(0, 3), false, true},
		"without the first kept record":  {without(0, 1), false, false},
		"without the last kept record":   {without(2, 3), false, false},
		"without any kept record":        {without(0, 3), true, false},
		"without the start of the chain": {without(3, 4), false, false},
		"with a modified kept record":    {func(all records) records { all[1].Who = "eve"; return all }, false, false},
	} {
		var c Chain
		if test.live {
			c.Begin(before[:])
		}
		if err := cmp.Or(c.Add(test.change(render.NewAuditRecords(views))...), c.End()); (err == nil) != test.valid {
			t.Errorf("%s: got error %v, want valid = %t", name, err, test.valid)
		}
	}
}
