//go:build system

package e2e

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// streamers is a cluster of three members with a client, and a worker whose tasks each run the step "answer".
type streamers struct {
	*cluster.Cluster
	client *client.Client
	leader int
	ids    []string
}

// startStreamers starts tasks whose step calls answer. With onFollower, the worker can reach only one follower.
func startStreamers(t testing.TB, tasks int, onFollower bool, answer func(context.Context, io.Writer)) *streamers {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := &streamers{Cluster: cluster.ForTest(t, binary, 3, "--session-ttl", longTTL)}
	check(s.Start(t.Context()))
	_, err := s.AwaitVoters(t.Context(), s.AddrList(), 3)
	check(err)
	s.leader, err = s.Leader(t.Context(), s.AddrList())
	check(err)
	config := client.Config{Addrs: s.AddrsFrom(s.leader)}
	s.client, err = client.New(config)
	check(err)
	t.Cleanup(func() { s.client.Close() })
	cluster.Eventually(t, "the level has risen", func(ctx context.Context) (bool, error) {
		err := s.client.RequireFeatureLevel(ctx, 10, "a stream")
		return err == nil, err
	})
	if onFollower {
		config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", s.Members[(s.leader+1)%3].API)
		})}
	}
	own, err := client.New(config)
	check(err)
	t.Cleanup(func() { own.Close() })
	w, err := worker.New(own, worker.Config{Queues: map[string]int{client.DefaultQueue: 1}, Concurrency: tasks, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	w.HandleFunc(worker.AnyKind, func(ctx context.Context, _ *worker.RawTask) error {
		return steps.Exec(ctx, "answer", func(ctx context.Context) error {
			answer(ctx, steps.Stream(ctx))
			return nil
		})
	})
	done := make(chan error, 1)
	go func() { done <- w.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	receipts, err := s.client.EnqueueMany(t.Context(), slices.Repeat([]client.NewTask{{Args: client.Raw("answer", nil)}}, tasks))
	check(err)
	for _, r := range receipts {
		s.ids = append(s.ids, r.ID)
	}
	return s
}

// TestStreamContinuesWithoutItsLeader kills the member that has a step's text. The reader continues, and a new reader gets all of it.
func TestStreamContinuesWithoutItsLeader(t *testing.T) {
	t.Parallel()
	words := make(chan string, 1)
	finish := sync.OnceFunc(func() { close(words) })
	defer finish()
	s := startStreamers(t, 1, false, func(_ context.Context, w io.Writer) {
		for word := range words {
			io.WriteString(w, word)
		}
	})
	words <- "one "
	var got string
	for e, err := range s.client.Stream(limited(t), s.ids[0], "answer", "") {
		if err != nil {
			t.Fatal(err)
		}
		switch got += string(e.Type) + ":" + e.Text; e.Text {
		case "one ":
			if err := s.Node(s.leader).Kill(); err != nil {
				t.Fatal(err)
			}
			words <- "two "
		case "two ":
			for first, err := range s.client.Stream(limited(t), s.ids[0], "answer", "") {
				if err != nil || first.Text != "one " {
					t.Errorf("a new reader begins with %v, %v", first, err)
				}
				break
			}
			finish()
		}
	}
	if want := "text:one text:two result:"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// BenchmarkStream measures the time from a step's write to its readers, with the worker on a follower, and what that costs the leader. In
// one operation, each step writes a line and sleeps for 50 ms. Run it with -benchtime 400x.
func BenchmarkStream(b *testing.B) {
	for _, c := range []struct{ steps, readers int }{{1, 1}, {1, 1000}, {1000, 1000}} {
		b.Run(fmt.Sprintf("steps=%d/readers=%d", c.steps, c.readers), func(b *testing.B) { benchmarkStream(b, c.steps, c.readers) })
	}
}

func benchmarkStream(b *testing.B, tasks, readers int) {
	writers, done := make(chan io.Writer, tasks), make(chan struct{})
	finish := sync.OnceFunc(func() { close(done) })
	defer finish()
	s := startStreamers(b, tasks, true, func(_ context.Context, w io.Writer) {
		writers <- w
		<-done
	})
	var all []io.Writer
	for range tasks {
		all = append(all, <-writers)
	}
	idle, epoch := s.leaderMetric(b, "process_resident_memory_bytes"), time.Now()
	var reading sync.WaitGroup
	delays := make([][]time.Duration, readers)
	for i := range readers {
		reading.Go(func() { delays[i] = s.readDelays(b, s.ids[i%tasks], epoch) })
	}
	cluster.Eventually(b, "all readers wait", func(context.Context) (bool, error) {
		return int(s.leaderMetric(b, "rowlock_task_waiters")) == readers, nil
	})
	cpu := s.leaderMetric(b, "process_cpu_seconds_total")
	for b.Loop() {
		for _, w := range all {
			fmt.Fprintf(w, "%019d\n", time.Since(epoch))
		}
		time.Sleep(50 * time.Millisecond)
	}
	b.ReportMetric((s.leaderMetric(b, "process_cpu_seconds_total")-cpu)/b.Elapsed().Seconds(), "leader-cores")
	memory := s.leaderMetric(b, "process_resident_memory_bytes")
	b.ReportMetric(memory/(1<<20), "leader-MiB")
	b.ReportMetric((memory-idle)/(1<<20), "added-MiB")
	for _, w := range all {
		fmt.Fprintln(w, "end")
	}
	reading.Wait()
	sorted := slices.Sorted(slices.Values(slices.Concat(delays...)))
	if len(sorted) != b.N*readers {
		b.Fatalf("the readers got %d of %d lines", len(sorted), b.N*readers)
	}
	b.ReportMetric(sorted[len(sorted)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(sorted[len(sorted)*99/100].Seconds()*1000, "p99-ms")
}

// readDelays reads lines that have the time of their write, up to one that does not, and returns their delays.
func (s *streamers) readDelays(b *testing.B, id string, epoch time.Time) (delays []time.Duration) {
	for e, err := range s.client.Stream(b.Context(), id, "answer", "") {
		if err != nil {
			b.Error(err)
			break
		}
		for line := range strings.FieldsSeq(e.Text) {
			written, err := strconv.ParseInt(line, 10, 64)
			if err != nil {
				return delays
			}
			delays = append(delays, time.Since(epoch)-time.Duration(written))
		}
	}
	return delays
}

// leaderMetric returns the value of a metric that has no labels.
func (s *streamers) leaderMetric(b *testing.B, name string) (value float64) {
	resp, err := http.Get("http://" + s.Members[s.leader].HTTP + "/metrics")
	if err != nil {
		b.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		b.Fatalf("%s: %v", name, err)
	}
	return value
}
