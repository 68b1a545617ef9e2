package backup

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/archive"
)

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the backups at a destination",
		Long: `List the backups at a destination, oldest first.

  AGREED    whether a majority of members had the same state
  SIGNED    yes, no, or 'unknown key' if the signer is not a --verify-key
  VERIFIED  last successful test restore, by 'rowlock backup verify' or a server
  PROBLEM   why the backup cannot be used
  CLUSTER   the cluster's ID, if several share the destination

Log archives are summarized by timeline unless you pass --logs.`,
		Example: "  rowlock backup list --from /var/backups/rowlock\n  rowlock backup list --from s3://backups/rowlock -o json | jq '.[-1].name'",
		Args:    cli.Args(0, 0),
	}
	var w backupSelector
	w.addDestination(cmd.Flags())
	logs := cmd.Flags().Bool("logs", false, "also list individual log archives")
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b, keys, err := w.destination(cmd)
		if err != nil {
			return err
		}
		found, err := backup.List(cmd.Context(), b, w.cluster, keys)
		if err != nil {
			return err
		}
		var listed []*backup.Entry
		var spans logSpans
		for i := range found {
			if found[i].Kind != archive.Log || *logs {
				listed = append(listed, &found[i])
			} else {
				spans.add(&found[i])
			}
		}
		seals, err := backup.Seals(cmd.Context(), b, listed, keys)
		if err != nil {
			return err
		}
		var shown []render.Backup
		for i, e := range listed {
			shown = append(shown, viewEntry(e, seals[i]))
		}
		table := func(t *render.Table, page []render.Backup) { backupTable(t, page, p.Now()) }
		if err := cli.PrintList(out, table, shown, fmt.Sprintf("no backups at %s", b)); err != nil {
			return err
		}
		if out.People() {
			spans.print(p)
		}
		return nil
	}
	return cmd
}

// viewEntry converts an archive at a destination to its output form.
func viewEntry(e *backup.Entry, seal backup.Seal) render.Backup {
	m := e.Manifest
	if m.Kind == "" { // The manifest was not read, or is unreadable.
		m = archive.Manifest{Kind: e.Kind, ClusterID: e.ClusterID, Timeline: e.Timeline, FirstIndex: e.First, Index: e.Index, Created: e.Modified}
	}
	v := render.NewBackup(e.Name, e.Size, m, seal.Signer)
	v.Verified = render.When(e.Verified)
	v.Encrypted = seal.Encrypted
	v.Unread = !seal.Known
	v.UnknownSigner = seal.Signer != "" && errors.Is(seal.Err, archive.ErrSignature)
	if seal.Err != nil {
		v.Problem = cli.OneLine(seal.Err.Error())
		v.LiveTasks = nil
		v.Queues = nil
	}
	return v
}

func backupTable(t *render.Table, page []render.Backup, now time.Time) {
	columns := []string{"backup", "kind", "created", "size", "live tasks", "agreed", "encrypted", "signed", "verified", "problem"}
	if slices.ContainsFunc(page, func(b render.Backup) bool { return b.ClusterID != page[0].ClusterID }) {
		columns = append(columns, "cluster")
	}
	t.Head(columns...)
	yes := func(b bool) string {
		if b {
			return "yes"
		}
		return "no"
	}
	for i := range page {
		b := &page[i]
		tasks := "-"
		agreed := "-"
		if b.LiveTasks != nil {
			tasks = fmt.Sprint(*b.LiveTasks)
			agreed = yes(b.Agreed)
		}
		encrypted := yes(b.Encrypted)
		signed := yes(b.SignedBy != "")
		if b.Unread {
			encrypted = "-"
			signed = "-"
		} else if b.UnknownSigner {
			signed = "unknown key"
		}
		verified := "-"
		if b.Verified != nil && b.Verified.After(now) { // a clock was wrong
			verified = render.Clock(b.Verified, now)
		} else if b.Verified != nil {
			verified = render.Span(now.Sub(*b.Verified)) + " ago"
		}
		cells := []any{
			path.Base(b.Name), b.Kind, render.Clock(b.Created, now), render.Size(uint64(b.SizeBytes)), tasks, agreed,
			encrypted, signed, verified, b.Problem, b.ClusterID,
		}
		t.Row(cells[:len(columns)]...)
	}
}

// logSpans counts log archives by cluster and timeline.
type logSpans struct{ spans []logSpan }

type logSpan struct {
	cluster, timeline string
	archives          int
	first, last       uint64
	bytes             int64
}

func (l *logSpans) add(e *backup.Entry) {
	for i := range l.spans {
		if s := &l.spans[i]; s.cluster == e.ClusterID && s.timeline == e.Timeline {
			s.archives++
			s.first = min(s.first, e.First)
			s.last = max(s.last, e.Index)
			s.bytes += e.Size
			return
		}
	}
	l.spans = append(l.spans, logSpan{e.ClusterID, e.Timeline, 1, e.First, e.Index, e.Size})
}

func (l *logSpans) print(p *cli.Program) {
	for _, s := range l.spans {
		fmt.Fprintf(p.Stdout, "\n%s of cluster %s, timeline %s: entries %d to %d, %s\n",
			render.Count(s.archives, "log archive"), s.cluster, s.timeline, s.first, s.last, render.Size(uint64(s.bytes)))
	}
}

// warnOfSkipped reports archives that a command had to skip. err may be nil.
func warnOfSkipped(stderr io.Writer, err error) {
	if err != nil {
		fmt.Fprintf(stderr, "rowlock: warning: skipping an unusable archive: %s\n", cli.OneLine(err.Error()))
	}
}
