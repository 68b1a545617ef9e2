package task_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// deathModel is a naive model of how the writes of one task restart its counts of worker deaths and lost leases.
type deathModel struct {
	level        uint32
	stored       *task.JournalWrite // the checkpoint
	progressed   bool               // during this lease
	deaths, lost int
}

func (m *deathModel) save(w *task.JournalWrite) {
	old := m.stored
	further := old == nil || m.level < 10 || len(w.Forget) > 0 || w.SaveNumber == 0 || w.SaveNumber > old.SaveNumber
	m.progressed = m.progressed || further && (old == nil || string(old.Value) != string(w.Value))
	m.stored = w
}

func (m *deathModel) endLease(started bool) {
	if m.progressed {
		m.lost = 0
	}
	switch {
	case !started:
		m.lost++
	case m.progressed:
		m.deaths = 1
	default:
		m.deaths++
	}
	m.progressed = false
}

// TestDeathsMatchTheModel mixes saves and steps in leases that all end without an outcome.
func TestDeathsMatchTheModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		random, s := rand.New(rand.NewPCG(seed, 0)), newStepping(t)
		m := &deathModel{level: []uint32{task.LevelStepRepairs, task.SupportedLevel, task.SupportedLevel}[seed%3]}
		s.apply(&task.RaiseFeatureLevel{Level: m.level})
		id := s.add(task.NewTask{Queue: "q", MaxWorkerDeaths: 100})
		for lease := range 20 {
			l := s.next()
			for i := range random.IntN(3) {
				s.clock++
				w := task.JournalWrite{Kind: task.EntryStep, Name: fmt.Sprint(lease, "/", i), ConfirmsFailures: random.IntN(4) > 0}
				if random.IntN(8) == 0 {
					m.progressed = true
				} else {
					w.Kind, w.Name, w.Value, w.SaveNumber = task.EntryCheckpoint, "status", fmt.Append(nil, random.IntN(6)), random.Uint64N(4)
					if random.IntN(8) == 0 {
						w.Forget = []uint32{1000}
					}
					m.save(&w)
				}
				s.write(l, w)
			}
			expiry := task.Expiry{Session: s.worker}
			if random.IntN(3) > 0 {
				expiry.Started = []uint64{l.Token}
			}
			s.apply(&task.ExpireSessions{Term: 1, Sessions: []task.Expiry{expiry}})
			m.endLease(expiry.Started != nil)
			v, _ := s.view().Task(id)
			same(t, fmt.Sprintf("deaths and lost leases with seed %d after lease %d", seed, lease),
				[]int{int(v.WorkerDeaths), int(v.LostLeases)}, []int{m.deaths, m.lost})
			s.pass(second)
			s.worker = s.session("q")
		}
	}
}
