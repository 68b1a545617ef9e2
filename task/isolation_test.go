package task_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

var crashSeeds = flag.Uint64("crash-seeds", 2, "the runs per setting of TestHigherLimitOnDeathsSparesHarmlessTasks")

// crashRun is a queue with eight tasks that crash their workers, among 200 harmless ones. Its clock counts seconds.
//
// A crash comes 1 to 5 s after its task's start. A worker reports every start. When it crashes, it is replaced after a second, and its
// session expires after 30 s.
type crashRun struct {
	*direct
	now     int
	work    map[task.ID]crashWork // of the tasks that have not ended
	expired map[int][]task.Expiry // by the time of the expiry
	result  crashResult
}

type crashWork struct {
	takes   int
	crashes bool
}

type crashWorker struct {
	session uint64 // 0 after a crash
	running []crashLease
}

type crashLease struct {
	task.LeaseRef
	ends int
}

type crashResult struct{ harmless, crashing, crashes int } // the first two count quarantined tasks

const crashingTasks = 8

// crashLoad has tasks that arrive at random times within spread seconds. The harmless ones take from 10 to longest seconds.
type crashLoad struct{ spread, longest int }

// runCrashes runs four workers with 16 slots each, until every task has ended.
func runCrashes(t *testing.T, seed uint64, maxDeaths uint8, load crashLoad) crashResult {
	r := &crashRun{direct: newDirect(t), work: map[task.ID]crashWork{}, expired: map[int][]task.Expiry{}}
	r.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	random, arrivals := rand.New(rand.NewPCG(seed, 0)), map[int][]crashWork{}
	for _, i := range random.Perm(200 + crashingTasks) {
		at, work := random.IntN(load.spread), crashWork{takes: 10 + random.IntN(load.longest-9)}
		if i < crashingTasks {
			work = crashWork{takes: 1 + random.IntN(5), crashes: true}
		}
		arrivals[at] = append(arrivals[at], work)
	}
	for workers := make([]crashWorker, 4); r.now < load.spread || len(r.work) > 0; r.now++ {
		for _, work := range arrivals[r.now] {
			r.work[r.do(&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", MaxWorkerDeaths: maxDeaths}}})[0].Items[0].ID] = work
		}
		r.expire()
		for _, i := range random.Perm(len(workers)) {
			r.step(&workers[i])
		}
	}
	return r.result
}

func (r *crashRun) expire() {
	if len(r.expired[r.now]) == 0 {
		return
	}
	r.do(&task.ExpireSessions{Term: 1, Sessions: r.expired[r.now]})
	for id, work := range r.work {
		if r.state(id) == task.DeadLetter {
			r.result.crashing += b2i(work.crashes)
			r.result.harmless += b2i(!work.crashes)
			delete(r.work, id)
		}
	}
}

func (r *crashRun) step(w *crashWorker) {
	if w.session == 0 {
		w.session = r.session("q")
	}
	if slices.ContainsFunc(w.running, func(l crashLease) bool { return l.ends == r.now && r.work[l.ID].crashes }) {
		expiry := task.Expiry{Session: w.session}
		for _, l := range w.running {
			expiry.Started = append(expiry.Started, l.Token)
		}
		r.expired[r.now+30], *w = append(r.expired[r.now+30], expiry), crashWorker{}
		r.result.crashes++
		return
	}
	w.running = slices.DeleteFunc(w.running, func(l crashLease) bool {
		if l.ends == r.now {
			r.do(&task.Finish{Outcomes: []task.Outcome{{ID: l.ID, Token: l.Token, Kind: task.OutcomeComplete}}})
			delete(r.work, l.ID)
		}
		return l.ends == r.now
	})
	if free := 16 - len(w.running); free > 0 && r.view().HasBacklog(w.session) {
		for _, l := range r.do(&task.Lease{Session: w.session, Max: uint32(free)})[0].Leased {
			w.running = append(w.running, crashLease{task.LeaseRef{ID: l.ID, Token: l.Token}, r.now + r.work[l.ID].takes})
		}
	}
}

// TestHigherLimitOnDeathsSparesHarmlessTasks checks the remedy in docs/runbook/dead-letters.md. With -crash-seeds 100, it logs the
// totals behind the table in bench/METHOD.md.
func TestHigherLimitOnDeathsSparesHarmlessTasks(t *testing.T) {
	const standard, remedy = 3, 8
	for _, maxDeaths := range []uint8{standard, 4, 5, 6, remedy} {
		var runs, harmless, crashes int
		for _, load := range []crashLoad{{1, 60}, {300, 60}, {300, 600}, {1500, 600}} {
			for seed := range *crashSeeds {
				r := runCrashes(t, seed, maxDeaths, load)
				if r.crashing != crashingTasks || r.crashes > crashingTasks*int(maxDeaths) {
					t.Errorf("limit %d, %+v, seed %d: got %+v, want every crashing task quarantined within its limit", maxDeaths, load, seed, r)
				}
				runs, harmless, crashes = runs+1, harmless+r.harmless, crashes+r.crashes
			}
		}
		t.Logf("limit %d: %d harmless tasks quarantined and %d crashes in %d runs", maxDeaths, harmless, crashes, runs)
		if maxDeaths == standard && harmless == 0 || maxDeaths == remedy && harmless > 0 {
			t.Errorf("limit %d: %d harmless tasks were quarantined, so the runbook is out of date", maxDeaths, harmless)
		}
	}
}

func TestTaskIsIsolatedAtHalfOfItsLimit(t *testing.T) {
	bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
		for limit, half := range map[uint8]int{2: 1, 3: 2, 4: 2, 5: 3, 20: 10} {
			for how, least := range map[task.OutcomeKind]int{task.OutcomeCrash: 1, task.OutcomeLost: 2} {
				ids := []task.ID{s.add(task.NewTask{Queue: "q", MaxWorkerDeaths: limit}), s.add(task.NewTask{Queue: "q", MaxWorkerDeaths: limit})}
				setbacks := 0
				for ; len(s.leasedIDs()) == len(ids); setbacks++ {
					s.end(ids[0], how, 0)
					s.end(ids[1], how, 0)
					s.reload()
				}
				want := max(half, least)
				if !changed {
					want = min(want, 2)
				}
				same(t, fmt.Sprint("setbacks before isolation, with a limit of ", limit, " and the outcome ", how), setbacks, want)
				s.apply(&task.Cancel{IDs: ids})
			}
		}
	})
}
