package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
)

// A log archive is a file with consecutive entries of the cluster's Raft log. A restore loads a
// full backup and then replays the archives that follow it. Each archive starts where the previous
// archive or a full backup ends, so the archives form a chain, and a logarchive.Link is a position
// in that chain. Each restore starts a new timeline, and a logarchive.Line lists the full backups
// and archives of one timeline.
//
// 'rowlock backup log' continues the chain at a destination. It finds the end of the chain
// (findChainEnd), reads the later entries through the API (readEntries), and writes them as archives
// (writeArchive).

// archivedLog is the output of 'rowlock backup log'.
type archivedLog struct {
	Destination string    `json:"destination"`
	ClusterID   string    `json:"cluster_id"`
	Timeline    string    `json:"timeline"`
	After       uint64    `json:"after_index"` // the chain's last index before the command
	Index       uint64    `json:"index"`       // the chain's last index after the command
	Entries     uint64    `json:"entries"`
	Archives    int       `json:"archives"`
	Bytes       int64     `json:"bytes"`
	StateTime   time.Time `json:"state_time,omitzero"` // the cluster's time after entry Index
}

func logCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "log --to DESTINATION",
		Short: "Archive new log entries for point-in-time recovery",
		Long: `Archive new log entries for point-in-time recovery.

Create a full backup with 'rowlock backup save' first. Archiving resumes after the last log archive at the
destination. If there is none, or the members no longer have those entries, it starts after the newest full
backup.

Members retain unarchived entries for 25 hours, up to the server's --archive-log-keep (default 1GiB), so run
this command about hourly. Servers started with --archive-to archive automatically every few seconds.

With --sign-key, the command continues only archives that are signed by that key or by a --verify-key.

DESTINATION is a directory or s3://bucket/prefix.`,
		Example: `  rowlock backup log --to /backup/rowlock
  rowlock backup log --to 's3://backups/rowlock?region=eu-central-1' -o json`,
		Args: cli.Args(0, 0),
	}

	var to string
	seal := sealFlags{trusted: &verifyFlag{}}
	cmd.Flags().StringVar(&to, "to", "", "backup destination: a directory or s3://bucket/prefix")
	refuseDash(cmd.Flags(), "to")
	seal.add(cmd.Flags(), "")
	seal.trusted.add(cmd.Flags(), "")
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if to == "" {
			return cli.Usagef("--to is required: the backup destination")
		}
		options, err := seal.options()
		if err != nil {
			return err
		}
		destination, err := bucket.Open(cmd.Context(), to)
		if err != nil {
			return cli.Usagef("--to: %s", err)
		}

		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			shipper := logShipper{
				p:           p,
				archiveAPI:  c.ArchiveAPI,
				destination: destination,
				options:     options,
			}
			if err := shipper.run(ctx, c.ClusterAPI); err != nil {
				return err
			}
			return out.Print(shipper.result, func(t *render.Table) { shipper.result.table(t) })
		})
	}
	return cmd
}

func (d *archivedLog) table(t *render.Table) {
	t.Pair("destination", d.Destination)
	t.Pair("cluster", d.ClusterID)
	t.Pair("timeline", d.Timeline)
	t.Pair("entries", fmt.Sprintf("%d, after %d up to %d", d.Entries, d.After, d.Index))
	t.Pair("archives", fmt.Sprintf("%d, %s", d.Archives, render.Size(uint64(d.Bytes))))
	t.Pair("restorable up to", logarchive.Point{Time: d.StateTime}.Clock())
}

// logShipper archives the log entries that were committed since the last archive.
type logShipper struct {
	p           *cli.Program
	archiveAPI  rowlockv1.ArchiveServiceClient
	destination bucket.Bucket
	options     archive.Options
	result      archivedLog

	// appliedIndex is the last log index that the responding member had applied, according to the
	// first response in the latest call of readEntries.
	appliedIndex uint64
	// lastResponse is the latest response that readEntries received. writeArchive copies the member's
	// ID, version and feature level from it into the archive's manifest.
	lastResponse *rowlockv1.ReadLogResponse
}

// run archives the entries up to the member's applied index, and fills in l.result.
func (l *logShipper) run(ctx context.Context, cluster rowlockv1.ClusterServiceClient) error {
	status, err := cluster.GetStatus(ctx, &rowlockv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	timeline := status.GetTimeline().GetId()
	if timeline == "" {
		timeline = archive.Timeline0
	}
	l.result = archivedLog{
		Destination: l.destination.String(),
		ClusterID:   status.GetClusterId(),
		Timeline:    timeline,
	}

	// Refuse to write without encryption or signing if the destination's record of keys has it. A
	// command without keys takes the recorded recipients, unless the record also has a signing key.
	if err := protect(ctx, l.p, l.destination, l.result.ClusterID, &l.options); err != nil {
		return err
	}

	end, err := l.findChainEnd(ctx)
	if err != nil {
		return err
	}
	l.result.After = end.Index
	l.result.Index = end.Index
	l.result.StateTime = time.UnixMicro(end.StateTime).UTC()

	// The cluster's time is recorded only in log entries, so an idle cluster's log seems to end long
	// ago. NoteArchived commits an entry. Calling it before the log is read makes the archives cover
	// the time up to now.
	if err := l.noteArchived(ctx, end.Index); err != nil {
		return err
	}

	if end, err = l.catchUp(ctx, end); err != nil {
		return err
	}
	return l.noteArchived(ctx, end.Index)
}

// catchUp writes archives from the end of the chain up to the member's applied index, and returns
// the new end.
//
// A busy cluster's log keeps growing, so the loop needs a fixed goal. The goal is the applied index
// that the member reports while the first archive is read. Entries beyond it may be left for the
// next run.
func (l *logShipper) catchUp(ctx context.Context, end logarchive.Link) (logarchive.Link, error) {
	goal := end.Index + 1 // forces the first iteration, which learns the real goal
	for end.Index < goal {
		isFirstArchive := end.Index == l.result.After
		next, err := l.writeArchive(ctx, end)
		if err != nil {
			return end, err
		}
		if isFirstArchive {
			goal = l.appliedIndex
		}
		end = next
	}
	return end, nil
}

// noteArchived tells the cluster that the log is archived up to an index. The members retain the
// entries after that index for the next archive.
func (l *logShipper) noteArchived(ctx context.Context, index uint64) error {
	_, err := l.archiveAPI.NoteArchived(ctx, &rowlockv1.NoteArchivedRequest{Index: index})
	return err
}

// findChainEnd returns the position after which archiving resumes. The destination must have a full
// backup of the current timeline.
func (l *logShipper) findChainEnd(ctx context.Context) (end logarchive.Link, err error) {
	lines, err := logarchive.List(ctx, l.destination, l.result.ClusterID)
	if err != nil {
		return end, err
	}

	for i := range lines {
		if lines[i].Timeline == l.result.Timeline && len(lines[i].Fulls) > 0 {
			l.warnOfNewRecipients(ctx, &lines[i])
			return l.findResumePoint(ctx, &lines[i], l.options.Keys())
		}
	}

	return end, cli.Exitf(cli.ExitRefused,
		"there is no full backup of cluster %s on timeline %s at %s to start from; create one: rowlock backup save --to %s",
		l.result.ClusterID, l.result.Timeline, l.destination, advice.ShellWord(l.destination.String()))
}

// warnOfNewRecipients warns if no full backup is encrypted for the same recipients, or public keys,
// as the new archives. A restore must start from a full backup, so the holders of those keys could
// restore nothing from the archives alone.
func (l *logShipper) warnOfNewRecipients(ctx context.Context, line *logarchive.Line) {
	if len(l.options.Recipients) == 0 {
		return
	}

	for _, full := range slices.Backward(line.Fulls) {
		manifest, err := logarchive.ReadManifest(ctx, l.destination, full.Name, l.options.Keys())
		if err == nil && l.options.SameRecipients(manifest.Body) {
			return
		}
	}
	fmt.Fprintf(l.p.Stderr,
		"rowlock: warning: no full backup at %s is known to have these recipients: run 'rowlock backup save' with the same keys\n",
		l.destination)
}

// findResumePoint returns the position after which archiving resumes on a timeline. It prefers the
// end of the last log archive, so that a newer full backup leaves no gap in the archived log. If
// the members no longer have those entries, it resumes after that backup.
//
// For example, with full backups at the indexes 100 and 500:
//
//	archived entries  entries that members have  resumes after
//	none              any                        500, the newest full backup
//	101 to 300        from 200 on                300, the tail, which closes the gap
//	101 to 300        from 400 on                500, and 301 to 500 stay unarchived
//	101 to 700        any                        700, the last archive
func (l *logShipper) findResumePoint(
	ctx context.Context, line *logarchive.Line, keys archive.Keys,
) (logarchive.Link, error) {
	// Ignore unusable archives at the end of the chain, so that their entries are archived again.
	usable, skipped, err := line.Sound(ctx, l.destination, keys)
	if err != nil {
		return logarchive.Link{}, err
	}
	for _, damaged := range skipped {
		warnOfSkipped(l.p.Stderr, damaged.Err)
	}
	line = &usable

	tail, hasTail, err := line.Tail(ctx, l.destination, keys)
	if err != nil {
		return tail, err
	}

	// Never extend a chain that was written from a different log, such as that of a copy of this
	// cluster.
	newest, err := line.Newest(ctx, l.destination, keys)
	if err != nil {
		return tail, err
	}
	for _, manifest := range newest {
		if err := l.checkSameHistory(ctx, manifest); err != nil {
			return tail, err
		}
	}

	// There is a tail if the archives end before the newest full backup. Resuming there closes the
	// gap, but only if the members still have the entries after it. A minimal read finds out: it
	// fails with FailedPrecondition if they are gone.
	if hasTail {
		_, err := l.archiveAPI.ReadLog(ctx, &rowlockv1.ReadLogRequest{
			AfterIndex: tail.Index,
			AfterTerm:  tail.Term,
			ClusterId:  l.result.ClusterID,
			Timeline:   l.result.Timeline,
			MaxBytes:   1,
		})
		if err == nil || status.Code(err) != codes.FailedPrecondition {
			return tail, err
		}
	}

	// Otherwise resume after the newest full backup, or after the archives that follow it.
	end, err := line.End(ctx, l.destination, keys)
	unreadable := errors.Is(err, bucket.ErrUnreadable)
	hasOlderFull := len(line.Fulls) > 1
	if logarchive.Unusable(err) && !unreadable && hasOlderFull {
		// The newest full backup is damaged or not properly signed, so start over without it.
		warnOfSkipped(l.p.Stderr, err)
		line.Fulls = line.Fulls[:len(line.Fulls)-1]
		return l.findResumePoint(ctx, line, keys)
	}
	if unreadable {
		// The backup cannot be read at the moment, but may become readable again. Archive the entries
		// after it anyway, so that they can then be restored.
		warnOfSkipped(l.p.Stderr, err)
		return logarchive.Link{Index: line.Fulls[len(line.Fulls)-1].Index}, nil
	}
	return end, err
}

// checkSameHistory checks that a log archive matches the cluster's log. Indexes and terms are not
// enough, because a copy of the cluster can have different entries at the same positions. The check
// passes if the members no longer have the entries.
func (l *logShipper) checkSameHistory(ctx context.Context, manifest archive.Manifest) error {
	if manifest.Kind != archive.Log {
		return nil
	}

	same, err := logarchive.Log(l.readEntries).Has(ctx, manifest)
	switch {
	case status.Code(err) == codes.FailedPrecondition, errors.Is(err, logarchive.ErrGap):
		return nil // If the missing entries are needed, a later read reports the error.
	case same || err != nil:
		return err
	}

	return cli.Exitf(cli.ExitRefused,
		"%s belongs to a different history of cluster %s, so nothing is written to %s. "+
			"If this cluster runs on a copy of another cluster's data, stop it and assign a new ID ('rowlock cluster new-id'); "+
			"otherwise use an empty destination",
		manifest.Name(), l.result.ClusterID, l.destination)
}

// readEntries implements logarchive.Log. It fetches the entries after end from the cluster, and
// passes each to take. It stops after the response that uses up bytesLeft, or that reaches the
// applied index reported in the first response.
func (l *logShipper) readEntries(
	ctx context.Context, end logarchive.Link, bytesLeft int, take func(logarchive.Entry) error,
) error {
	l.appliedIndex = 0
	for bytesLeft > 0 {
		resp, err := l.archiveAPI.ReadLog(ctx, &rowlockv1.ReadLogRequest{
			AfterIndex: end.Index,
			AfterTerm:  end.Term,
			ClusterId:  l.result.ClusterID,
			Timeline:   l.result.Timeline,
		})
		if err != nil {
			return err
		}
		l.lastResponse = resp
		l.appliedIndex = cmp.Or(l.appliedIndex, resp.GetAppliedIndex())

		for _, entry := range resp.GetEntries() {
			err := take(logarchive.Entry{
				Index: entry.GetIndex(),
				Term:  entry.GetTerm(),
				Type:  raft.LogType(entry.GetType()),
				Data:  entry.GetData(),
			})
			if err != nil {
				return err
			}
			end.Index = entry.GetIndex()
			end.Term = entry.GetTerm()
			bytesLeft -= len(entry.GetData())
		}

		if len(resp.GetEntries()) == 0 || end.Index >= l.appliedIndex {
			break
		}
	}
	return nil
}

// writeArchive writes one archive with as many entries after end as fit, and returns the new end of
// the chain.
func (l *logShipper) writeArchive(
	ctx context.Context, end logarchive.Link,
) (logarchive.Link, error) {
	shipper := logarchive.Shipper{To: l.destination, Options: l.options, Log: l.readEntries}
	batch, err := shipper.Collect(ctx, end)
	if err != nil || batch.Entries() == 0 {
		return end, err
	}

	written, err := shipper.Put(ctx, batch, archive.Manifest{
		ClusterID:    l.result.ClusterID,
		Timeline:     l.result.Timeline,
		Created:      l.p.Now().UTC(),
		NodeID:       l.lastResponse.GetNodeId(),
		Version:      l.lastResponse.GetVersion(),
		FeatureLevel: l.lastResponse.GetFeatureLevel(),
	})
	if err != nil {
		return end, fmt.Errorf(
			"the log is archived up to entry %d, but the next archive failed: %w", end.Index, err)
	}

	l.result.Index = written.Manifest.Index
	l.result.StateTime = written.Manifest.StateTime
	l.result.Entries += written.Manifest.Entries
	l.result.Archives++
	l.result.Bytes += written.Size
	return logarchive.LinkOf(written.Manifest), nil
}
