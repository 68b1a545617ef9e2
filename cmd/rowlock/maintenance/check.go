package maintenance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
)

// checkResult is the result of checking one member.
type checkResult struct {
	Member     string         `json:"member,omitempty"`
	Index      uint64         `json:"index"`
	Hash       string         `json:"hash"`
	LiveTasks  uint64         `json:"live_tasks"`
	Records    uint64         `json:"records"`
	LogEntries uint64         `json:"log_entries"`
	LaterTasks uint64         `json:"later_tasks,omitempty"` // tasks that a stopped member's log enqueues after Index
	Total      int            `json:"total"`
	Findings   []checkFinding `json:"findings"`

	hashes map[uint64]string // the member's recent state hashes, by log index
}

// checkFinding is a problem and its suggested fix.
type checkFinding struct {
	File  string   `json:"file"`
	Part  string   `json:"part"`
	Tasks []string `json:"tasks,omitempty"`
	Text  string   `json:"text"`
	Fix   string   `json:"mend"`
}

// Suggested fixes for findings.
const (
	fixMember        = "stop this member and rebuild it from the others: rowlock cluster rebuild --data-dir DIR" + orIfAlone
	fixStoppedMember = "rebuild this member from the others: rowlock cluster rebuild --data-dir %[1]s; " +
		"only if no other member has the data and there is no backup: rowlock check --repair --data-dir %[1]s"
	fixTasks = "some tasks are damaged and cannot be read; restore them from the other members: rowlock cluster rebuild --data-dir DIR" +
		orIfAlone
	orIfAlone   = "; if no other member has the data, " + salvage
	fixOnlyCopy = "no other member has the data, so " + salvage
	salvage     = "restore a backup, or stop this member and run: rowlock check --repair --data-dir DIR"
)

// CheckCommand returns the 'rowlock check' command.
func CheckCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Verify data integrity and consistency between members",
		Long: `Verify data integrity and consistency between members.

Every page, checksum, index and invariant is verified. Running members check a copy of their state file and
keep serving requests. --data-dir checks a stopped member and replays its log, without modifying its data.
If that finds damage, the member is marked, so that it reports and repairs the damage when it starts.
Members with equal hashes can have different numbers of records and log entries, because each writes and trims
its files independently.

Use --repair only on a stopped member that holds the last copy of the data. It salvages readable records,
rebuilds indexes and counts, and moves the rest to DIR/quarantine with a report. The member becomes a new
cluster, as with 'rowlock cluster recover', which is suspended unless a single server has lost nothing. If
other members are healthy, use 'rowlock cluster rebuild' instead. If you have a backup, check which option
loses less data.

The exit code is 1 if a problem is found.`,
		Example: `  rowlock check
  rowlock check --data-dir /var/lib/rowlock`,
		Args: cli.Args(0, 0),
	}
	var members memberSelector
	var dataDir string
	var fix repairFlags
	flags := cmd.Flags()
	flags.StringVar(&members.member, "member", "", "check only the member with this node ID")
	flags.StringVar(&dataDir, "data-dir", "", "check the files of a stopped member")
	fix.add(flags)
	connect := p.ClientFlags(flags)
	out := p.OutputFlag(cmd)
	log := p.LogFlags(cmd)
	confirm := p.YesFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case fix.repair && dataDir == "":
			return cli.Usagef("--repair requires --data-dir: the stopped member to repair")
		case dataDir != "" && members.member != "":
			return cli.Usagef("--data-dir selects a stopped member: omit --member")
		case fix.repair:
			return repair(cmd.Context(), p, dataDir, &fix, log, out, confirm)
		case dataDir != "":
			r, err := checkStopped(cmd.Context(), p, dataDir)
			if err != nil {
				return err
			}
			return printChecks(p, out, []*checkResult{r})
		}
		members.all = members.member == ""
		var all []*checkResult
		err := connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return members.each(ctx, connect, c, func(ctx context.Context, id string, s rowlockv1.MaintenanceServiceClient) error {
				r, err := checkMember(ctx, p, id, s)
				if err == nil {
					all = append(all, r)
				}
				return err
			})
		})
		if err != nil {
			return err
		}
		if members.all {
			adviseOnlyCopy(all)
		}
		compareHashes(all)
		return printChecks(p, out, all)
	}
	return cmd
}

// checkMember asks a running member to check its data, and collects the results.
func checkMember(ctx context.Context, p *cli.Program, id string, s rowlockv1.MaintenanceServiceClient) (*checkResult, error) {
	stream, err := s.CheckMember(ctx, &rowlockv1.CheckMemberRequest{Member: id})
	if err != nil {
		return nil, err
	}
	show := p.Phases("tasks")
	defer show.Stop()
	r := &checkResult{Member: id, Findings: []checkFinding{}, hashes: map[uint64]string{}}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, cli.Exitf(cli.ExitUnavailable, "the check ended without a result: run it again")
		}
		if err != nil {
			return nil, err
		}
		if f := m.GetFinding(); f != nil {
			fix := fixTasks
			if f.GetGrave() {
				fix = fixMember
			}
			r.Findings = append(r.Findings, checkFinding{File: f.GetFile(), Part: f.GetPart(), Tasks: f.GetTaskIds(), Text: f.GetText(), Fix: fix})
		}
		if sum := m.GetSummary(); sum != nil {
			r.Member = sum.GetMember()
			r.Index = sum.GetIndex()
			r.Hash = sum.GetHash()
			r.LiveTasks = sum.GetLiveTasks()
			r.Records = sum.GetRecords()
			r.LogEntries = sum.GetLogEntries()
			r.Total = int(sum.GetFindings())
			for _, h := range sum.GetHashes() {
				r.hashes[h.GetIndex()] = h.GetHash()
			}
			return r, nil
		}
		show.Show(strings.TrimSpace("checking "+id)+": "+m.GetPhase(), 0, 0)
	}
}

// adviseOnlyCopy replaces the fixes of a member whose peers, if any, have never received the state.
func adviseOnlyCopy(all []*checkResult) {
	copies := slices.DeleteFunc(slices.Clone(all), func(r *checkResult) bool { return r.Index == 0 && r.Total == 0 })
	if len(copies) != 1 {
		return
	}
	for i := range copies[0].Findings {
		copies[0].Findings[i].Fix = fixOnlyCopy
	}
}

// compareHashes adds a finding for each pair of members that have different state hashes at the
// same log index.
func compareHashes(all []*checkResult) {
	for i, a := range all {
		for _, b := range all[:i] {
			for index, hash := range a.hashes {
				if other, ok := b.hashes[index]; ok && other != hash {
					a.Total++
					a.Findings = append(a.Findings, checkFinding{
						File: "memory", Part: "state hash",
						Text: fmt.Sprintf("after entry %d this member's state has the hash %s, and %s's has %s", index, hash, b.Member, other),
						Fix: "compare with a third member to find the diverged one, and rebuild it: " +
							"rowlock cluster rebuild --data-dir DIR",
					})
					break
				}
			}
		}
	}
}

// printChecks prints the results, and returns an error if there are any findings.
func printChecks(p *cli.Program, out *cli.Output, all []*checkResult) error {
	total := 0
	first := ""
	for _, r := range all {
		total += r.Total
		if first == "" && len(r.Findings) > 0 {
			first = r.Findings[0].Fix
		}
	}
	err := out.Print(all, func(t *render.Table) {
		t.Head("member", "tasks", "records", "log entries", "index", "hash", "findings")
		for _, r := range all {
			t.Row(r.Member, r.LiveTasks, r.Records, r.LogEntries, r.Index, r.Hash, r.Total)
		}
	})
	if out.People() {
		for _, r := range all {
			if r.LaterTasks > 0 && r.Total == 0 { // A member with findings may not start.
				fmt.Fprintf(p.Stderr, "The task counts are from the state file, as of entry %d. The log has %s more, "+
					"which the member applies at startup.\n",
					r.Index, render.Count(int(r.LaterTasks), "task"))
			}
		}
	}
	if err != nil || total == 0 {
		return err
	}
	if out.People() {
		for _, r := range all {
			for _, f := range r.Findings {
				fmt.Fprintf(p.Stdout, "%s\n", strings.TrimPrefix(r.Member+" ", " ")+f.File+": "+f.Part+": "+cli.OneLine(f.Text))
			}
			if n := r.Total - len(r.Findings); n > 0 {
				fmt.Fprintf(p.Stdout, "and %d more\n", n)
			}
		}
	}
	return cli.Exitf(cli.ExitFailed, "%s: %s", render.Count(total, "finding"), first)
}

// checkStopped checks the files of a stopped member.
func checkStopped(ctx context.Context, p *cli.Program, dataDir string) (*checkResult, error) {
	if err := cli.HasState(dataDir); err != nil {
		return nil, err
	}
	show := p.Phases("tasks")
	defer show.Stop()
	options := store.CheckOptions{Progress: func(phase string) { show.Show("checking "+phase, 0, 0) }}
	report, panicked, err := offline.Check(ctx, dataDir, options)
	if err != nil {
		return nil, cli.DataDirError(dataDir, err)
	}
	if err := offline.MarkDamage(dataDir, report); err != nil {
		fmt.Fprintf(p.Stderr, "rowlock: the member will not know of the damage when it starts: %s\n", cli.OneLine(err.Error()))
	}
	id, _, _ := store.LoadIdentity(dataDir) // The report includes any problem with the identity file.
	r := &checkResult{
		Member: id.NodeID, Index: report.Position.Index, LiveTasks: report.LiveTasks, Records: report.Records, LogEntries: report.LogEntries, LaterTasks: report.LaterTasks,
		Total: report.Total, Findings: []checkFinding{},
	}
	if report.Loaded {
		r.Hash = archive.HashText(report.Hash)
	}
	for i := range report.Findings {
		f := &report.Findings[i]
		x := checkFinding{File: f.File, Part: f.Part, Text: f.Text, Fix: fmt.Sprintf(fixStoppedMember, advice.ShellWord(dataDir))}
		if f.Part == store.PartReplay && panicked != nil {
			x.Fix = setaside.Remedy
		}
		for _, id := range f.Tasks {
			x.Tasks = append(x.Tasks, id.String())
		}
		r.Findings = append(r.Findings, x)
	}
	return r, nil
}
