package diagnosis

import (
	"cmp"
	"fmt"

	"github.com/rowlock/rowlock/task"
)

// queuedReceives warns if several receives are pending on one mailbox. The older one has probably
// lost a race that the journal does not know of, and then takes a message that the handler never
// reads.
func (e explainer) queuedReceives(t *task.Task) []*Reason {
	const pageBytes = 1 << 20
	oldest := map[string]string{} // by mailbox
	for after := uint32(0); ; {
		page, live := e.View.Journal(t.ID, after, pageBytes)
		if !live || len(page.Entries) == 0 {
			return nil
		}
		for i := range page.Entries {
			entry := &page.Entries[i]
			after = entry.Number
			if entry.Kind != task.EntrySignal || entry.State != task.EntryPending {
				continue
			}
			mailbox := cmp.Or(entry.Mailbox, entry.Name)
			if older, found := oldest[mailbox]; found {
				text := fmt.Sprintf(
					"has started the receive %q while %q still waits on mailbox %q, and the older one gets the next message; "+
						"if the handler has abandoned it, that message is lost, so race a receive with 'first'",
					entry.Name, older, mailbox)
				return []*Reason{{Code: "older_receive", Message: text}}
			}
			oldest[mailbox] = entry.Name
		}
	}
}
