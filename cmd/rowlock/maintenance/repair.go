package maintenance

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// repairFlags are the flags of 'rowlock check --repair'.
type repairFlags struct {
	repair  bool
	nodeID  string
	address string
}

func (f *repairFlags) add(flags *pflag.FlagSet) {
	flags.BoolVar(&f.repair, "repair", false, "salvage readable data; use only on the last copy of the state")
	flags.StringVar(&f.nodeID, "node-id", "", "with --repair, the node ID if it is missing from the data directory")
	flags.StringVar(&f.address, "advertise-raft", "", "with --repair, the new Raft address, host:port (default: unchanged)")
}

// repaired is the output of 'rowlock check --repair'.
type repaired struct {
	ID        string `json:"id"`
	ClusterID string `json:"cluster_id"`
	Suspended bool   `json:"suspended"`
	*store.RepairReport
}

// repair salvages the readable data of a stopped member, and makes it the only member of a new
// cluster.
func repair(ctx context.Context, p *cli.Program, dataDir string, f *repairFlags, log *cli.LogFlags, out *cli.Output, confirm *cli.Confirmation) error {
	if err := cli.HasState(dataDir); err != nil {
		return err
	}
	if f.address != "" {
		if err := cli.CheckListen(f.address); err != nil {
			return cli.Usagef("--advertise-raft %q: %s", f.address, err)
		}
	}
	logger, err := log.Logger()
	if err != nil {
		return err
	}
	if err := confirm.Ask(true, "repair %s, discard unreadable data, and make it a new cluster that other members can join only with "+
		"empty data directories", dataDir); err != nil {
		return err
	}
	report, r, err := offline.Repair(ctx, dataDir, f.nodeID, f.address, logger)
	switch {
	case errors.Is(err, offline.ErrRefused), errors.Is(err, store.ErrBeyondRepair),
		errors.Is(err, store.ErrFormat), errors.Is(err, task.ErrNewerLevel):
		return cli.Exitf(cli.ExitRefused, "%s", err)
	case err != nil:
		return cli.DataDirError(dataDir, err)
	}
	done := repaired{ID: r.NodeID, ClusterID: r.NewClusterID, Suspended: r.Suspension != "", RepairReport: report}
	return out.Print(done, func(t *render.Table) {
		t.Pair("repaired", r.NodeID)
		t.Pair("cluster", r.NewClusterID)
		t.Pair("live tasks", fmt.Sprint(report.LiveTasks))
		t.Pair("lost or damaged", fmt.Sprintf("%s, %s, %s", render.Count(report.Records, "record"),
			render.Count(report.LostTasks, "live task"), render.Count(report.LostFinishedTasks, "finished task")))
		if report.LogLost {
			t.Pair("log", "damaged: the latest changes may be lost as well, and are not counted")
		}
		t.Pair("quarantine", report.Quarantine)
		for i, note := range report.Notes {
			if i == 10 {
				t.Pair("", fmt.Sprintf("and %d more: see report.json in that directory", len(report.Notes)-i))
				break
			}
			t.Pair("note", note)
		}
		if done.Suspended {
			t.Pair("suspended", cli.UntilResumed)
		}
		t.Pair("next", "start the server as usual; remove the other members' data directories before they join")
	})
}
