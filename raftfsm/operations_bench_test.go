package raftfsm

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// probe enqueues single tasks with a pause between them. The returned function stops it and returns the sorted latencies.
func probe(b *testing.B, n *Node) (stop func() []time.Duration) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	var took []time.Duration
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			start := time.Now()
			if _, err := n.Propose(ctx, enqueue("probe", 1)); err != nil {
				return
			}
			took = append(took, time.Since(start))
			time.Sleep(time.Millisecond)
		}
	})
	return func() []time.Duration {
		cancel()
		wg.Wait()
		slices.Sort(took)
		return took
	}
}

func reportLatency(b *testing.B, what string, took []time.Duration) {
	b.Helper()
	if n := len(took); n > 0 {
		b.ReportMetric(float64(took[n/2].Microseconds())/1000, what+"-p50-ms")
		b.ReportMetric(float64(took[n*99/100].Microseconds())/1000, what+"-p99-ms")
		b.ReportMetric(float64(took[n-1].Microseconds())/1000, what+"-max-ms")
	}
}

// BenchmarkMillionDeadLetters groups a million dead letters and then retries them all, while another caller enqueues single tasks. Run it
// with -benchtime 1x.
func BenchmarkMillionDeadLetters(b *testing.B) {
	const n = 1_000_000
	g := newCluster(b, 1, nil)
	m := g.leader()
	f := newFailingWorker(g, "q")
	for i := range n / 1000 {
		g.mustApply(enqueue("q", 1000))
		f.work(1000, fmt.Sprintf("dial tcp 10.0.%d.7:5432: i/o timeout after %dms", i%256, i))
	}
	stop := probe(b, m.Node)
	time.Sleep(3 * time.Second) // fixed wait: the measurement window
	idle := stop()
	for b.Loop() {
		reportLatency(b, "idle", idle)
		stop = probe(b, m.Node)
		start, visited := time.Now(), 0
		prints := map[filter.Print]int{}
		for scan := (Scan{States: []task.State{task.DeadLetter}}); !scan.End; {
			tasks, err := scan.Next(b.Context(), func(fn func(*View) error) error { return m.Read(b.Context(), true, fn) }, 1<<20)
			if err != nil {
				b.Fatal(err)
			}
			for i := range tasks {
				visited++
				prints[filter.Fingerprint(&tasks[i])]++
			}
		}
		b.ReportMetric(time.Since(start).Seconds(), "groups-s")
		reportLatency(b, "groups", stop())
		if visited != n || len(prints) != 1 {
			b.Fatalf("%d dead letters in %d groups", visited, len(prints))
		}
		stop = probe(b, m.Node)
		start = time.Now()
		op := g.mustApply(plan(task.OperationPlan{Action: task.OperationRetry, Queue: "q", Filter: `error.contains("timeout")`})).Items[0].ID
		for !g.operation(op).State.Ended() {
			time.Sleep(10 * time.Millisecond)
		}
		b.ReportMetric(time.Since(start).Seconds(), "retry-s")
		reportLatency(b, "retry", stop())
		if x := g.operation(op); x.Changed != n {
			b.Fatalf("%+v", x)
		}
	}
}
