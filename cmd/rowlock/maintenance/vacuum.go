package maintenance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

// vacuumed is the result of vacuuming one file.
type vacuumed struct {
	Member string  `json:"member,omitempty"`
	File   string  `json:"file"`
	Before int64   `json:"before_bytes"`
	After  int64   `json:"after_bytes"`
	HeldMS float64 `json:"held_ms"`
}

// vacuumFlags are the flags of 'rowlock vacuum'.
type vacuumFlags struct {
	members    memberSelector
	state, log bool
	erase      bool
	rate       cli.ByteSize
	dataDir    string
}

func (v *vacuumFlags) files() []string {
	switch {
	case v.state == v.log:
		return []string{"state", "log"}
	case v.state:
		return []string{"state"}
	}
	return []string{"log"}
}

// VacuumCommand returns the 'rowlock vacuum' command.
func VacuumCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "vacuum",
		Short: "Reclaim unused disk space",
		Long: `Reclaim unused disk space.

The member replaces its state and log files with compacted copies while it serves requests. Writes pause for a
few milliseconds at the end. If there is no space for a copy, free pages in the state file are released in
place.

A vacuum removes the data of deleted tasks from the state file, and thus from later backups. With --erase, it
also removes them from the log and from the stored task output, and fails if it cannot.

The default target is the member at --addr. Use --data-dir for a stopped member. Members also vacuum
automatically when half of a file is free (see the server's --vacuum-free).`,
		Example: `  rowlock vacuum --all
  rowlock vacuum --all --erase
  rowlock vacuum --member rowlock-1 --state --rate 8MiB
  rowlock vacuum --data-dir /var/lib/rowlock`,
		Args: cli.Args(0, 0),
	}
	var v vacuumFlags
	flags := cmd.Flags()
	v.members.add(cmd, "vacuum")
	flags.BoolVar(&v.state, "state", false, "vacuum only the state file")
	flags.BoolVar(&v.log, "log", false, "vacuum only the log")
	flags.BoolVar(&v.erase, "erase", false, "also remove deleted tasks from the log and from task output")
	flags.Var(&v.rate, "rate", "maximum bytes to copy per second (default: 32MiB)")
	flags.StringVar(&v.dataDir, "data-dir", "", "data directory of a stopped member")
	connect := p.ClientFlags(flags)
	out := p.OutputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := v.members.check(); err != nil {
			return err
		}
		var done []vacuumed
		note := func(d vacuumed) { done = append(done, d) }
		err := vacuum(p, cmd, &v, connect, note)
		if len(done) == 0 && err != nil {
			return err
		}
		if err := out.Print(done, func(t *render.Table) {
			t.Head("member", "file", "before", "after", "held")
			for _, d := range done {
				t.Row(d.Member, d.File, mebibytes(d.Before), mebibytes(d.After), fmt.Sprintf("%.1f ms", d.HeldMS))
			}
		}); err != nil {
			return err
		}
		return err
	}
	return cmd
}

// mebibytes formats a size in MiB.
func mebibytes(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// vacuum vacuums the selected files, and calls note after each file.
func vacuum(p *cli.Program, cmd *cobra.Command, v *vacuumFlags, connect *cli.ClientFlags, note func(vacuumed)) error {
	if v.dataDir != "" {
		if v.members.all || v.members.member != "" {
			return cli.Usagef("--data-dir selects a stopped member: omit --member and --all")
		}
		if v.erase {
			return cli.Usagef("--erase needs a running member: start it, and omit --data-dir")
		}
		return vacuumStopped(cmd.Context(), p, v, note)
	}
	return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
		return v.members.each(ctx, connect, c, func(ctx context.Context, id string, s rowlockv1.MaintenanceServiceClient) error {
			return vacuumMember(ctx, p, v, id, s, note)
		})
	})
}

// vacuumMember vacuums a running member.
func vacuumMember(ctx context.Context, p *cli.Program, v *vacuumFlags, id string, s rowlockv1.MaintenanceServiceClient, note func(vacuumed)) error {
	stream, err := s.VacuumMember(ctx, &rowlockv1.VacuumMemberRequest{Member: id, Files: v.files(), BytesPerSecond: int64(v.rate), Erase: v.erase})
	if err != nil {
		return err
	}
	show := p.Phases("B")
	defer show.Stop()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if m.GetDone() {
			if id == "" { // No member was named, so use the ID of the member that responded.
				id = m.GetMember()
			}
			note(vacuumed{
				Member: id, File: m.GetFile(), Before: m.GetBeforeBytes(), After: m.GetAfterBytes(), HeldMS: m.GetHeldSeconds() * 1000,
			})
			continue
		}
		show.Show(m.GetFile()+" "+id, m.GetCopiedBytes(), m.GetTotalBytes())
	}
}

// vacuumStopped vacuums the files of a stopped member.
func vacuumStopped(ctx context.Context, p *cli.Program, v *vacuumFlags, note func(vacuumed)) (err error) {
	files, err := openStopped(p, v.dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.close()) }()
	show := p.Phases("B")
	defer show.Stop()
	for _, file := range v.files() {
		run := files.state.Vacuum
		if file == "log" {
			run = files.log.Vacuum
		}
		rate := int64(v.rate)
		if rate == 0 {
			rate = 1 << 40 // A stopped member has no other work, so do not throttle.
		}
		r, err := run(ctx, store.VacuumOptions{BytesPerSecond: rate, MinFree: 1, Progress: func(at store.VacuumProgress) {
			show.Show(file, at.Copied, at.Total)
		}})
		if err != nil {
			return cli.DataDirError(v.dataDir, err)
		}
		note(vacuumed{File: file, Before: r.Before, After: r.After, HeldMS: float64(r.Held) / float64(time.Millisecond)})
	}
	return nil
}

// stoppedFiles are the open files of a stopped member.
type stoppedFiles struct {
	state *store.Store
	log   *store.LogStore
}

// openStopped opens the files of a stopped member.
func openStopped(p *cli.Program, dataDir string) (*stoppedFiles, error) {
	if err := cli.HasState(dataDir); err != nil {
		return nil, err
	}
	options := store.Options{Dir: dataDir, Logger: slog.New(slog.DiscardHandler), Now: p.Now}
	f := &stoppedFiles{}
	var err error
	if f.state, err = store.Open(options); err != nil {
		return nil, cli.DataDirError(dataDir, err)
	}
	if f.log, err = store.OpenLog(options); err != nil {
		return nil, errors.Join(cli.DataDirError(dataDir, err), f.state.Close())
	}
	return f, nil
}

func (f *stoppedFiles) close() error { return errors.Join(f.log.Close(), f.state.Close()) }
