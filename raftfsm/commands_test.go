package raftfsm

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/commands"
	"github.com/rowlock/rowlock/task"
)

func TestEveryCommandIsAdmittedByItsTraits(t *testing.T) {
	full := clusterMemory{budget: 1}
	g := newMemoryGuard(&replica{machine: task.NewMachine()}, full)
	g.replica.footprint.Store(full.budget)
	reserves := func(bytes uint64) func(task.Command) bool {
		return func(c task.Command) bool {
			n, err := g.growth(c, &full)
			return err == nil && n == bytes
		}
	}
	commands.Check(t, commands.AddsWork, func(c task.Command) bool { return creates([]task.Command{c}) })
	commands.Check(t, commands.SizedByTasks, reserves(2*task.NewTaskFootprint))
	commands.Check(t, commands.SizedBySchedule, reserves(0)) // the schedule does not exist
	commands.Check(t, commands.HasShare, func(c task.Command) bool { return g.admitShares([]task.Command{c}, &full) != nil })
	commands.Check(t, commands.RecordsErrors, recordsErrors)
}
