package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

// killOne kills a member and starts it again after a while.
func (r *run) killOne(random *rand.Rand) error {
	i, gap := random.IntN(size), r.lasting(random, 3*time.Second)
	defer r.lockMembers(i)()
	r.say("kill -9 %s for %s", name(i), gap.Round(time.Millisecond))
	if err := r.cluster.Kill(i); err != nil {
		return err
	}
	pause(r.ctx, gap)
	return r.cluster.Start(r.ctx, i)
}

// restart stops a member gracefully and starts it again after a while.
func (r *run) restart(random *rand.Rand) error {
	i, gap := random.IntN(size), r.lasting(random, 3*time.Second)
	defer r.lockMembers(i)()
	r.say("SIGTERM %s for %s", name(i), gap.Round(time.Millisecond))
	if err := r.cluster.Stop(r.ctx, i); err != nil {
		return err
	}
	pause(r.ctx, gap)
	return r.cluster.Start(r.ctx, i)
}

// replace removes a running member, leaves the cluster with two voters for a while, and lets the member join again with an empty disk.
func (r *run) replace(random *rand.Rand) error {
	i, gap := random.IntN(size), r.lasting(random, 3*time.Second)
	defer r.lockMembers(0, 1, 2)()
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	r.say("remove %s for %s", name(i), gap.Round(time.Millisecond))
	err := r.request("remove "+name(i), func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := rowlockv1.NewClusterServiceClient(conn).RemoveMember(ctx, &rowlockv1.RemoveMemberRequest{Id: name(i)})
		if outcomeOf(err) == history.Missing { // an earlier attempt has succeeded
			return nil
		}
		return err
	}, others(i)...)
	if err != nil {
		return err
	}
	pause(r.ctx, gap)
	return firstError(func() error { return r.wipeNow(i) }, func() error { return r.cluster.awaitHealthy(r.ctx) })
}

// killAll kills all members, so that acknowledged writes survive only on their disks.
func (r *run) killAll(random *rand.Rand) error {
	defer r.lockMembers(0, 1, 2)()
	r.say("kill -9 of all members")
	for _, i := range random.Perm(size) {
		if err := r.cluster.Kill(i); err != nil {
			return err
		}
	}
	return r.cluster.Start(r.ctx)
}

// freezeOne freezes a member for a random time, which may exceed the leader's lease and the session TTL.
func (r *run) freezeOne(random *rand.Rand) error {
	i, gap := random.IntN(size), r.lasting(random, 8*time.Second)
	defer r.lockMembers(i)()
	r.say("SIGSTOP %s for %s", name(i), gap.Round(time.Millisecond))
	return r.freeze(i, gap, nothing)
}

// wipe deletes a member's data directory, so that it rejoins as a new member.
func (r *run) wipe(random *rand.Rand) error {
	i := random.IntN(size)
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	r.say("wipe %s", name(i))
	if err := r.wipeNow(i); err != nil {
		return err
	}
	return r.cluster.awaitHealthy(r.ctx)
}

func (r *run) wipeNow(i int) error {
	if err := r.cluster.Kill(i); err != nil {
		return err
	}
	if err := r.cluster.Wipe(i); err != nil {
		return err
	}
	return r.cluster.Start(r.ctx, i)
}

// rebuild kills a member and rebuilds its state from the others.
func (r *run) rebuild(random *rand.Rand) error {
	i := random.IntN(size)
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	return r.rebuildNow(i)
}

func (r *run) rebuildNow(i int) error {
	if err := r.cluster.Kill(i); err != nil {
		return err
	}
	var a commandResult
	err := until(r.ctx, recoveryTimeout, func(context.Context) bool {
		var err error
		a, err = r.processes.command(r.ctx, i+1, "cluster", "rebuild", "--data-dir", r.processes.Members[i].DataDir, "--yes")
		return err == nil && a.code != unavailable // the killed member may have been the leader
	})
	if err != nil {
		return fmt.Errorf("rebuild %s: exit code %d: %s", name(i), a.code, a.stderr)
	}
	r.say("rebuild %s: %d %s", name(i), a.code, a.short())
	if a.code != 0 {
		return fmt.Errorf("rebuild %s: exit code %d: %s", name(i), a.code, a.stderr)
	}
	return r.startAndAwaitHealthy(i)
}

func (r *run) startAndAwaitHealthy(i int) error {
	if err := r.cluster.Start(r.ctx, i); err != nil {
		return err
	}
	return r.cluster.awaitHealthy(r.ctx)
}

// transfer asks the leader to transfer its leadership to any other member.
func (r *run) transfer(random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.scaled(queryTimeout))
	defer cancel()
	reply, err := rowlockv1.NewClusterServiceClient(r.cluster.conns[random.IntN(size)]).TransferLeadership(ctx, &rowlockv1.TransferLeadershipRequest{})
	r.say("transfer the leadership: to %q, error %v", reply.GetLeaderId(), err)
	if excusable(err) {
		return nil
	}
	return err
}

// trouble is a fault that hits one member during another operation.
type trouble struct {
	kind   int
	member int
	after  time.Duration
}

// The kinds of trouble. The last constant counts them, and any kind at or above it means no fault.
const (
	killed = iota
	wiped
	stopped
	deposed
	troubles
)

func newTrouble(random *rand.Rand) trouble {
	return trouble{kind: random.IntN(2 * troubles), member: random.IntN(size), after: upTo(random, 1500*time.Millisecond)}
}

func (t trouble) String() string {
	if t.kind >= troubles {
		return "without trouble"
	}
	return fmt.Sprintf("with %s %s after %s", name(t.member), []string{"killed", "wiped", "stopped", "deposed"}[t.kind], t.after.Round(time.Millisecond))
}

// during calls do while injecting t. The affected member has been restarted or resumed when it returns.
func (r *run) during(t trouble, do func() error) error {
	var (
		wait sync.WaitGroup
		bad  error
	)
	wait.Go(func() { bad = r.trouble(t) })
	err := do()
	wait.Wait()
	if bad != nil {
		return bad
	}
	return err
}

func (r *run) trouble(t trouble) error {
	if t.kind >= troubles || !pause(r.ctx, t.after) {
		return nil
	}
	switch t.kind {
	case killed:
		if err := r.cluster.Kill(t.member); err != nil {
			return err
		}
		return r.cluster.Start(r.ctx, t.member)
	case wiped:
		return r.wipeNow(t.member)
	case stopped:
		return r.freeze(t.member, 3*time.Second, nothing)
	case deposed:
		return r.transfer(rand.New(rand.NewPCG(uint64(t.after), 0)))
	}
	return nil
}
