package raftfsm

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// drive calls fn b.N times from concurrent callers. It reports the throughput, where each call counts as carries items, and the median and
// 99th percentile latency.
func drive(b *testing.B, callers, carries int, fn func() error) {
	var left atomic.Int64
	left.Store(int64(b.N))
	type outcome struct {
		times []time.Duration
		err   error
	}
	done := make(chan outcome, callers)
	start := time.Now()
	b.ResetTimer()
	for range callers {
		go func() {
			var o outcome
			for left.Add(-1) >= 0 && o.err == nil {
				begin := time.Now()
				o.err = fn()
				o.times = append(o.times, time.Since(begin))
			}
			done <- o
		}()
	}
	var times []time.Duration
	for range callers {
		o := <-done
		if o.err != nil {
			b.Fatal(o.err)
		}
		times = append(times, o.times...)
	}
	b.ReportMetric(float64(b.N*carries)/time.Since(start).Seconds(), "per_s")
	slices.Sort(times)
	b.ReportMetric(times[len(times)/2].Seconds()*1000, "p50_ms")
	b.ReportMetric(times[len(times)*99/100].Seconds()*1000, "p99_ms")
}

// BenchmarkPropose measures concurrent enqueues of 200-byte tasks on a real disk.
func BenchmarkPropose(b *testing.B) {
	for _, x := range []struct{ callers, tasks int }{{1, 1}, {8, 1}, {64, 1}, {256, 1}, {1, 100}, {8, 100}, {8, 1000}} {
		b.Run(fmt.Sprintf("callers=%d/tasks=%d", x.callers, x.tasks), func(b *testing.B) {
			m := startReady(b, testConfig(b, b.TempDir()))
			payload := make([]byte, 200)
			drive(b, x.callers, x.tasks, func() error {
				e := &task.Enqueue{Tasks: make([]task.NewTask, x.tasks)}
				for i := range e.Tasks {
					e.Tasks[i] = task.NewTask{Queue: "q", Kind: "k", Payload: payload, Priority: 5}
				}
				_, err := m.Propose(b.Context(), e)
				return err
			})
		})
	}
}

// BenchmarkSmall measures the overhead of the log, with commands that change almost nothing.
func BenchmarkSmall(b *testing.B) {
	for _, x := range []struct{ callers, commands int }{{1, 1}, {64, 1}, {1024, 1}, {64, 100}} {
		b.Run(fmt.Sprintf("callers=%d/commands=%d", x.callers, x.commands), func(b *testing.B) {
			m := startReady(b, testConfig(b, b.TempDir()))
			cs := make([]task.Command, x.commands)
			for i := range cs {
				cs[i] = &task.Lease{Session: 1, Max: 1}
			}
			drive(b, x.callers, x.commands, func() error {
				done := make(chan error, 1)
				m.Submit(cs, true, func(_ []task.Result, err error) { done <- err })
				return <-done
			})
		})
	}
}

// BenchmarkRead measures linearizable reads of one task.
func BenchmarkRead(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			m := startReady(b, testConfig(b, b.TempDir()))
			id := propose(b, m.Node, enqueue("q", 1)).Items[0].ID
			drive(b, callers, 1, func() error {
				return m.Read(b.Context(), false, func(v *View) error {
					_, _, err := v.Task(id)
					return err
				})
			})
		})
	}
}

// BenchmarkGroupRead measures linearizable reads in a cluster of three, with and without concurrent writes.
func BenchmarkGroupRead(b *testing.B) {
	for _, x := range []struct{ callers, writers int }{{1, 0}, {64, 0}, {64, 8}} {
		b.Run(fmt.Sprintf("callers=%d/writers=%d", x.callers, x.writers), func(b *testing.B) {
			g := newCluster(b, 3, nil)
			g.mustApply(enqueue("q", 1))
			l := g.leader()
			ctx, cancel := context.WithCancel(b.Context())
			var writing sync.WaitGroup
			for range x.writers {
				writing.Go(func() {
					for ctx.Err() == nil {
						_, _ = l.Propose(ctx, enqueue("w", 10)) // only generates load
					}
				})
			}
			drive(b, x.callers, 1, func() error { return l.Read(b.Context(), false, func(*View) error { return nil }) })
			b.StopTimer()
			cancel()
			writing.Wait()
		})
	}
}

// noopFSM is an FSM that does nothing, so that BenchmarkRaw measures only raft and the disk.
type noopFSM struct{}

func (noopFSM) ApplyBatch(l []*raft.Log) []any { return make([]any, len(l)) }

func (noopFSM) Apply(*raft.Log) any { return nil }

func (noopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }

func (noopFSM) Restore(s io.ReadCloser) error { return s.Close() }

// BenchmarkRaw is the upper bound for BenchmarkPropose. It passes 300-byte entries through only raft and the log store.
func BenchmarkRaw(b *testing.B) {
	for _, callers := range []int{1, 2, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			o := store.Options{Dir: b.TempDir(), Logger: testLogger(b), Now: time.Now}
			s, err := store.Open(o)
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			log, err := store.OpenLog(o)
			if err != nil {
				b.Fatal(err)
			}
			defer log.Close()
			_, trans := raft.NewInmemTransport("a")
			rc := raft.DefaultConfig()
			rc.LocalID, rc.Logger, rc.BatchApplyCh = "a", newRaftLogger(testLogger(b)), true
			snaps := raft.NewInmemSnapshotStore()
			if err := raft.BootstrapCluster(rc, log, log, snaps, trans, raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}); err != nil {
				b.Fatal(err)
			}
			r, err := raft.NewRaft(rc, noopFSM{}, log, log, snaps, trans)
			if err != nil {
				b.Fatal(err)
			}
			defer func() { _ = r.Shutdown().Error() }()
			eventually.True(b, "leader", func() bool { return r.State() == raft.Leader })
			drive(b, callers, 1, func() error { return r.Apply(make([]byte, 300), 0).Error() })
		})
	}
}
