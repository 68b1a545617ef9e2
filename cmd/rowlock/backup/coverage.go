package backup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/logarchive"
)

func coverageCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "coverage --from DESTINATION",
		Short: "Show the time ranges that can be restored",
		Long: `Show the time ranges that can be restored.

Each row is a continuous range from a full backup to the end of the archived log that follows it. 'rowlock
backup restore' accepts any --to-time or --to-index in a range. MISSING is the number of log entries missing
since the previous range.

The last lines show the recovery window, and any suspensions in it. Pruning preserves at least 7 days of it, or
--archive-keep if set. This command reads only names and manifests; use 'rowlock backup verify' to check the
contents.`,
		Example: "  rowlock backup coverage --from /var/backups/rowlock\n  rowlock backup coverage --from s3://backups/rowlock -o json | jq '.[-1].to.time'",
		Args:    cli.Args(0, 0),
	}
	var w backupSelector
	w.addDestination(cmd.Flags())
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b, keys, err := w.destination(cmd)
		if err != nil {
			return err
		}
		spans, err := logarchive.Spans(cmd.Context(), b, w.cluster, keys)
		if err != nil {
			return err
		}
		if err := cli.PrintList(out, coverageTable, spans, fmt.Sprintf("no full backup at %s", b)); err != nil {
			return err
		}
		if out.People() {
			printRecoveryWindows(p, spans)
		}
		for i := range spans {
			err = errors.Join(err, spans[i].Foreign)
		}
		return err
	}
	return cmd
}

// printRecoveryWindows prints, for each cluster, the most recent period in which any point in time
// can be restored.
func printRecoveryWindows(p *cli.Program, spans []logarchive.Span) {
	for len(spans) > 0 {
		n := 1
		for n < len(spans) && spans[n].ClusterID == spans[0].ClusterID {
			n++
		}
		printRecoveryWindow(p, spans[:n])
		spans = spans[n:]
	}
}

func printRecoveryWindow(p *cli.Program, spans []logarchive.Span) {
	last := spans[len(spans)-1]
	from := logarchive.Point{Time: logarchive.Since(spans)}
	to := last.To
	for _, s := range slices.Backward(spans) {
		if s.Rewound != 0 {
			fmt.Fprintf(p.Stdout, "\ncluster %s can be restored to any --to-index in these ranges. Its time was set back at entry %d, so "+
				"--to-time does not reach the points from the clock's jump to the first full backup after that entry\n", s.ClusterID, s.Rewound)
			return
		}
		if s.Missing > 0 {
			break
		}
	}
	if from.Time.UnixMicro() > 0 && to.Time.After(from.Time) {
		fmt.Fprintf(p.Stdout, "\ncluster %s can be restored to any point in the last %s: %s to %s\n",
			last.ClusterID, render.Span(to.Time.Sub(from.Time)), from.Clock(), to.Clock())
		for i, s := range spans[1:] { // The window continues through a restore, but a suspended cluster archives nothing.
			if end := spans[i].To; !end.Time.Before(from.Time) && s.From.Time.After(end.Time) {
				fmt.Fprintf(p.Stdout, "except between %s and %s, when it was restored and suspended\n", end.Clock(), s.From.Clock())
			}
		}
	}
}

func coverageTable(t *render.Table, spans []logarchive.Span) {
	t.Head("cluster", "timeline", "from", "to", "entries", "fulls", "logs", "size", "missing", "problem")
	for _, s := range spans {
		from := "-" // The span starts before the first entry that has a timestamp.
		if s.From.Time.UnixMicro() > 0 {
			from = s.From.Clock()
		}
		t.Row(s.ClusterID, s.Timeline, from, s.To.Clock(),
			fmt.Sprintf("%d to %d", s.From.Index, s.To.Index), fmt.Sprint(s.Fulls), fmt.Sprint(s.Logs), render.Size(uint64(s.Bytes)),
			fmt.Sprint(s.Missing), cli.OneLine(s.Problem))
	}
}
