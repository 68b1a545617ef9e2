package slots

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/task"
)

func TestWaitersOfTheSmallestHolderGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, admitted := New(2), make(chan task.Team, 2)
		p.Take("a", 2)
		p.Take("b", 1)
		for _, team := range []task.Team{"a", "c"} {
			go func() {
				if p.Wait(t.Context(), team) == nil {
					admitted <- team
				}
			}()
			synctest.Wait()
		}
		for _, step := range []struct {
			releases task.Team
			n        int
			want     task.Team
		}{{"b", 1, "c"}, {"a", 2, "a"}} {
			p.Release(step.releases, step.n)
			if synctest.Wait(); len(admitted) != 1 || <-admitted != step.want {
				t.Fatalf("after %s released its slots, want only %s to be admitted", step.releases, step.want)
			}
		}
	})
}

func TestCancelledWaitersLeakNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, random := New(4), rand.New(rand.NewPCG(1, 2))
		var group sync.WaitGroup
		for range 500 {
			team, patience := task.Team('a'+rune(random.IntN(5))), time.Duration(random.IntN(50))*time.Second
			group.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				if p.Wait(ctx, team) == nil {
					time.Sleep(time.Second) // fixed wait: simulated work, on a fake clock
					p.Release(team, 1)
				}
			})
		}
		if group.Wait(); p.total != 0 || len(p.held)+len(p.waiting) != 0 {
			t.Errorf("got %d slots in use, holders %v and %d waiting teams, want none", p.total, p.held, len(p.waiting))
		}
	})
}
