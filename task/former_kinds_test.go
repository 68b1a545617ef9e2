package task_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// renamed returns a task whose kind used to be "welcome".
func renamed(mode task.UniqueMode) task.NewTask {
	n := keyed("send_welcome", mode)
	n.FormerKinds = []string{"greet", "welcome"}
	return n
}

func TestRenamedTaskFindsItsKey(t *testing.T) {
	for _, finished := range []bool{false, true} {
		bothLevels(t, func(t *testing.T, s *stepping, changed bool) {
			before := keyed("welcome", task.UniqueReturn)
			before.UniqueWindow = day
			holder := s.add(before)
			if finished {
				s.finish(s.next(), task.OutcomeComplete, "")
			}
			s.reload()

			want := map[bool]task.Code{false: task.UniqueTaken, true: task.Existing}[changed]
			same(t, "the renamed task", s.offer(renamed(task.UniqueReturn)), task.Item{ID: holder, Code: want})
		})
	}
}

func TestFormerKindsAdmitNoOtherKind(t *testing.T) {
	s := newRerunning(t)
	s.add(keyed("invoice", task.UniqueReject))
	for _, mode := range []task.UniqueMode{task.UniqueReturn, task.UniqueReplace} {
		same(t, fmt.Sprint("mode ", mode), s.offer(renamed(mode)).Code, task.UniqueTaken)
	}
}

func TestRenamedTaskReplacesItsFormerSelf(t *testing.T) {
	for _, mode := range []task.UniqueMode{task.UniqueReplace, task.UniqueDebounce} {
		s := newRerunning(t)
		dead := s.kill(keyed("welcome", task.UniqueReject))
		holder := s.add(keyed("welcome", task.UniqueReject))
		latest := renamed(mode)
		latest.Payload = []byte("encrypted for send_welcome")
		same(t, "the renamed task", s.offer(latest).Code, task.OK)

		same(t, "the former holder", s.state(holder), task.Cancelled)
		same(t, "a dead letter of the former kind", s.retryGuarded(dead), task.KeyOutdated)
		runs := s.get(s.next().ID)
		same(t, "the task that runs", []any{runs.Kind, int(runs.PayloadLen)}, []any{latest.Kind, len(latest.Payload)})
	}
}

func TestRenamedDebounceKeepsAHolderThatOthersNeed(t *testing.T) {
	s := newRerunning(t)
	holder := s.add(keyed("welcome", task.UniqueDebounce))
	dependent := s.add(task.NewTask{Queue: "q", DependsOn: []task.ID{holder}})
	latest := s.add(renamed(task.UniqueDebounce))
	s.settle()
	s.expectStates("after the debounce", map[task.ID]task.State{holder: task.Pending, dependent: task.Blocked, latest: task.Pending})
}

func TestRenamedDebounceFollowsARunningHolder(t *testing.T) {
	s := newRerunning(t)
	running := s.begin(keyed("welcome", task.UniqueDebounce))
	same(t, "predecessor", s.get(s.add(renamed(task.UniqueDebounce))).Predecessor, running.ID)
}

func TestRenamedStartReachesTheHolder(t *testing.T) {
	s := newRerunning(t)
	holder := s.add(keyed("welcome", task.UniqueReject))
	start := &task.NewTask{Kind: "send_welcome", FormerKinds: []string{"welcome"}}
	got := s.apply(&task.Signal{Queue: "q", UniqueKey: "order-7", Name: "m", MessageID: "1", Start: start}).Items[0]
	same(t, "recipient", []any{got.ID, got.Code}, []any{holder, task.OK})
}

func TestFormerKindsRestartNoSchedule(t *testing.T) {
	s := newRerunning(t)
	s.apply(instalments(s.clock))
	for range 2 {
		s.fire()
		s.runNext("q", task.OutcomeFailPermanent)
	}

	put := instalments(s.clock)
	put.Template.FormerKinds = []string{"charge"}
	s.apply(put)
	s.reload()
	got, _ := s.view().Schedule("s")
	same(t, "schedule", []any{got.Ended, got.Next, got.Template.FormerKinds}, []any{task.EndedByFailures, task.Time(0), []string{"charge"}})
}

// TestRequestIDSurvivesRenames repeats a request after its kinds were renamed. It is a retry if each kind had one of its names.
func TestRequestIDSurvivesRenames(t *testing.T) {
	request := func(tasks []task.NewTask) task.Command {
		enqueue := &task.Enqueue{Tasks: tasks}
		return &task.Request{ID: "order-7", Kinds: task.KindsOf(enqueue), Renames: task.RenamesOf(enqueue), Command: enqueue}
	}
	rapid.Check(t, func(rt *rapid.T) {
		var before, after []task.NewTask
		isRetry := true
		for kind := range rapid.IntRange(1, 5).Draw(rt, "kinds") {
			name := func(version int) string { return fmt.Sprintf("k%d.%d", kind, version) }
			now := task.NewTask{Queue: "q", Kind: name(0)}
			for i := range rapid.IntRange(0, 3).Draw(rt, "former kinds") {
				now.FormerKinds = append(now.FormerKinds, name(i+1))
			}
			then := rapid.IntRange(0, len(now.FormerKinds)+1).Draw(rt, "version")
			isRetry = isRetry && then <= len(now.FormerKinds)

			count := rapid.IntRange(1, 3).Draw(rt, "tasks")
			before = append(before, slices.Repeat([]task.NewTask{{Queue: "q", Kind: name(then)}}, count)...)
			after = append(after, slices.Repeat([]task.NewTask{now}, count)...)
		}

		results := newDirectAt(t, rerunLevel).do(request(before), request(after))
		if got := results[1]; got.Replayed != isRetry || (got.Code == task.RequestIDUsed) == isRetry {
			rt.Fatalf("got %+v for %v after %v", got, after, before)
		}
	})
}
