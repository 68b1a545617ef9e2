package diagnosis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/raftfsm/session"
	"github.com/rowlock/rowlock/task"
)

// workersOf returns Workers that have already read the given sessions.
func workersOf(sessions []*task.Session, pauses map[uint64]session.Pause) *Workers {
	w := &Workers{pauses: pauses}
	w.read(slices.Values(sessions))
	return w
}

// naiveFit examines every session, in the order of their IDs.
func naiveFit(sessions []*task.Session, pauses map[uint64]session.Pause, needs task.Work) (f fit, example uint64) {
	for _, s := range sessions {
		if !s.Serves(needs.Queue) {
			continue
		}
		f.serving++
		f.forAllKinds = f.forAllKinds || len(s.Kinds) == 0
		if !slices.Contains(s.Kinds, needs.Kind) && (len(s.Kinds) > 0 || needs.Failure) {
			continue
		}
		f.takingKind++
		if !s.Satisfies(needs.Require) {
			continue
		}
		f.fitting++
		if s.Draining {
			continue
		}
		f.leasing++
		if pause, paused := pauses[s.ID]; paused {
			f.paused++
			if pause.Limit || !pauses[example].Limit {
				example = s.ID
			}
		}
	}
	return f, example
}

func TestIndexAgreesWithExaminingEverySession(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	subset := func(of ...string) []string {
		return slices.DeleteFunc(of, func(string) bool { return random.IntN(3) > 0 })
	}
	labels := func() (list []task.Label) {
		for _, key := range subset("gpu", "zone") {
			list = append(list, task.Label{Key: key, Value: fmt.Sprint(random.IntN(2))})
		}
		return list
	}

	for range 300 {
		var sessions []*task.Session
		pauses := map[uint64]session.Pause{}
		for id := range uint64(random.IntN(12)) {
			s := &task.Session{ID: id + 1, Kinds: subset("j", "k"), Labels: labels(), Draining: random.IntN(5) == 0}
			for _, queue := range subset("a1", "a2", "b1", "a*", "*1", "*") {
				s.Queues = append(s.Queues, task.QueueWeight{Queue: queue})
			}
			if random.IntN(2) == 0 {
				pauses[s.ID] = session.Pause{Reason: "down", Limit: random.IntN(3) == 0}
			}
			sessions = append(sessions, s)
		}
		shuffled := slices.Clone(sessions)
		random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		workers := workersOf(shuffled, pauses)

		for range 40 {
			needs := task.Work{
				Queue:   []string{"a1", "a2", "a3", "b1", "c"}[random.IntN(5)],
				Kind:    []string{"j", "k"}[random.IntN(2)],
				Require: labels(),
				Failure: random.IntN(4) == 0,
			}
			got := workers.fit(task.View{}, needs)
			var gotExample uint64
			if got.example != nil {
				gotExample = got.example.ID
				got.example = nil
			}
			want, wantExample := naiveFit(sessions, pauses, needs)
			if got != want || gotExample != wantExample || int(workers.Serving(task.View{}, needs.Queue)) != want.serving {
				t.Fatalf("%+v: got %+v with worker %d, want %+v with worker %d", needs, got, gotExample, want, wantExample)
			}
		}
	}
}

func TestQueuesOfAPatternShareOneExamination(t *testing.T) {
	var sessions []*task.Session
	for id := range uint64(50) {
		own := task.QueueWeight{Queue: fmt.Sprint("t", id)}
		sessions = append(sessions, &task.Session{ID: id, Queues: []task.QueueWeight{{Queue: "t*"}, own}})
	}
	workers := workersOf(sessions, map[uint64]session.Pause{})
	for i := range 1000 {
		workers.fit(task.View{}, task.Work{Queue: fmt.Sprint("t", i), Kind: "k", Require: []task.Label{{Key: "gpu"}}})
	}

	examined := map[*crew]int{}
	for _, crews := range workers.crews {
		for _, c := range crews {
			examined[c] = len(c.fits) * len(c.members)
		}
	}
	total := 0
	for _, n := range examined {
		total += n
	}
	if total != len(sessions) {
		t.Errorf("workers were examined %d times, want %d", total, len(sessions))
	}
}
