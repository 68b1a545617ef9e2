package activity

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// epoch is a multiple of every step length.
const epoch = 1_800_000_000

// cluster runs real state machines and recorders on a simulated log and clock.
type cluster struct {
	t       testing.TB
	now     time.Time
	log     [][]byte
	leader  *task.Machine // applies every entry at once
	members []*member
	session map[string]uint64 // by queue
}

type member struct {
	*Recorder // nil while the member is down
	cluster   *cluster
	id, path  string
	machine   *task.Machine
	applied   int
	isolated  bool
	diskFree  uint64
	logged    bytes.Buffer
}

func newCluster(t testing.TB, size int) *cluster {
	c := &cluster{t: t, now: time.Unix(epoch, 0), leader: task.NewMachine(), session: map[string]uint64{}}
	for i := range size {
		path := filepath.Join(t.TempDir(), "activity.log")
		c.members = append(c.members, &member{cluster: c, id: strconv.Itoa(i), path: path, diskFree: 1 << 40})
	}
	for _, m := range c.members {
		m.start(0)
	}
	return c
}

func (m *member) Inspect(fn func(task.View)) { fn(m.machine.View()) }
func (m *member) Ready() <-chan struct{}     { return nil }

func (m *member) TakeTally(teams *task.Teams) task.Tally {
	m.machine.ShareTally(teams)
	return m.machine.TakeTally()
}

func (m *member) Status() raftfsm.Status {
	s := raftfsm.Status{ServerID: m.id, Serving: !m.isolated}
	s.DiskSize, s.DiskFree, s.DiskReserve = 1<<41, m.diskFree, 1<<20
	for _, other := range m.cluster.members {
		s.Members = append(s.Members, raftfsm.Member{ServerID: other.id, Address: other.id})
	}
	return s
}

func (c *cluster) ReadActivity(ctx context.Context, address string, req *pb.ReadActivityRequest) (*pb.ReadActivityResponse, error) {
	i, _ := strconv.Atoi(address)
	if c.members[i].Recorder == nil {
		return nil, errors.New("down")
	}
	return c.members[i].ReadActivity(ctx, req)
}

// start loads the state as of an entry, and replays the rest of the log.
func (m *member) start(checkpoint int) {
	m.machine, m.applied = task.NewMachine(), 0
	m.applyUntil(checkpoint)
	m.machine.KeepEvents(0, uint64(checkpoint))
	m.Recorder = Open(Config{
		Member: m, Peers: m.cluster, Path: m.path, Now: func() time.Time { return m.cluster.now },
		Logger: slog.New(slog.NewTextHandler(&m.logged, nil)),
	})
	m.applyUntil(len(m.cluster.log))
	m.record()
}

func (m *member) crash() { m.Recorder = nil }

func (m *member) stop() {
	m.save(m.record())
	m.crash()
}

func (m *member) applyUntil(index int) {
	for ; m.applied < index; m.applied++ {
		m.machine.BeginEntry(uint64(m.applied + 1))
		if _, _, err := m.machine.Apply(1, m.cluster.log[m.applied], false); err != nil {
			m.cluster.t.Fatal(err)
		}
	}
}

func (c *cluster) do(command task.Command) task.Result {
	entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: c.now.UnixMicro(), Seq: uint64(len(c.log) + 1)}), command)
	c.log = append(c.log, entry)
	results, _, err := c.leader.Apply(1, entry, true)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, m := range c.members {
		if m.Recorder != nil && !m.isolated {
			m.applyUntil(len(c.log))
		}
	}
	return results[0]
}

func (c *cluster) enqueue(queue, kind string, n int) {
	c.do(&task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: queue, Kind: kind}}, n)})
}

// work enqueues and runs n tasks.
func (c *cluster) work(queue, kind string, n int, took time.Duration, outcome task.OutcomeKind) {
	c.enqueue(queue, kind, n)
	if c.session[queue] == 0 {
		c.do(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}})
		c.session[queue] = uint64(len(c.session) + 1)
	}
	finish := &task.Finish{}
	for _, l := range c.do(&task.Lease{Session: c.session[queue], Max: uint32(n)}).Leased {
		finish.Outcomes = append(finish.Outcomes, task.Outcome{ID: l.ID, Token: l.Token, Kind: outcome})
	}
	c.pass(took)
	c.do(finish)
}

// pass advances the clock. The members record and save as in Run.
func (c *cluster) pass(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); {
		if c.now = c.now.Truncate(time.Second).Add(time.Second); c.now.After(end) {
			c.now = end
			return
		}
		for _, m := range c.members {
			if m.Recorder == nil {
				continue
			}
			if now := m.record(); now%shortStep == 0 {
				m.save(now)
			}
		}
	}
}

func (c *cluster) synchronize() {
	for _, m := range c.members {
		if m.Recorder != nil {
			m.pullAll(c.t.Context())
		}
	}
}

func (m *member) get(req *pb.GetActivityRequest) *pb.GetActivityResponse {
	m.cluster.t.Helper()
	a, err := m.GetActivity(m.cluster.t.Context(), req)
	if err != nil {
		m.cluster.t.Fatal(err)
	}
	return a
}

// enqueued returns the total in each tier.
func (m *member) enqueued() (totals [len(tiers)]uint64) {
	m.cluster.t.Helper()
	for i, tier := range tiers {
		totals[i] = m.get(&pb.GetActivityRequest{Seconds: float64(tier.span), IncludeCurrent: true}).GetTotal().GetEnqueued()
	}
	return totals
}

func (m *member) wantEnqueued(n uint64) {
	m.cluster.t.Helper()
	if got := m.enqueued(); got != [...]uint64{n, n, n} {
		m.cluster.t.Errorf("member %s counts %v enqueued tasks, want %d in each tier", m.id, got, n)
	}
}
