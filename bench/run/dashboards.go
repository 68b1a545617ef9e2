package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/base/sleep"
)

// overviewCalls is the request with which the dashboard's first page subscribes to updates.
const overviewCalls = `{"calls": [{"path": "whoami"}, {"path": "status"},
{"path": "operations:count", "body": {"action": "retry", "selection": {"states": ["dead_letter"]}, "within_seconds": 0.05}},
{"path": "activity?seconds=3600"}, {"path": "queues?limit=1000"}, {"path": "quotas?limit=1000"}]}`

// dashboards compares the CPU use of a running server in alternating periods with and without open dashboards.
type dashboards struct {
	url         string
	open, turns int
	turn        time.Duration

	received atomic.Int64 // bytes, over all streams
}

func (d *dashboards) defineFlags(flags *flag.FlagSet) {
	flags.StringVar(&d.url, "url", "http://127.0.0.1:7302", "the server's HTTP address")
	flags.IntVar(&d.open, "open", 10, "number of open dashboards")
	flags.DurationVar(&d.turn, "turn", 10*time.Second, "duration of each period")
	flags.IntVar(&d.turns, "turns", 10, "number of turns, each with one period without dashboards and one with")
}

func (d *dashboards) run(ctx context.Context) error {
	if d.turns < 1 {
		return fmt.Errorf("-turns %d: want at least 1", d.turns)
	}
	var costs []float64
	for range d.turns {
		without, err := d.cpuPercent(ctx, 0)
		if err != nil {
			return err
		}
		with, err := d.cpuPercent(ctx, d.open)
		if err != nil {
			return err
		}
		costs = append(costs, with-without)
		fmt.Printf("%.2f%% of a core without dashboards, %.2f%% with\n", without, with)
	}
	fmt.Printf("%d dashboards cost %.2f%% of a core (median of %d turns) and receive %.0f KB/s\n",
		d.open, median(costs), d.turns, float64(d.received.Load())/1000/d.turn.Seconds()/float64(d.turns))
	return nil
}

// cpuPercent keeps n dashboards open for one period, and returns the percentage of a core that the server used.
func (d *dashboards) cpuPercent(ctx context.Context, n int) (_ float64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var streams errgroup.Group
	defer func() {
		cancel()
		err = errors.Join(err, streams.Wait())
	}()
	for range n {
		streams.Go(func() error { return d.stream(ctx) })
	}
	start := time.Now()
	before, err := d.cpuSeconds(ctx)
	if err != nil {
		return 0, err
	}
	if err := sleep.For(ctx, d.turn); err != nil {
		return 0, err
	}
	after, err := d.cpuSeconds(ctx)
	return 100 * (after - before) / time.Since(start).Seconds(), err
}

// stream reads the updates of one dashboard until ctx is done.
func (d *dashboards) stream(ctx context.Context) error {
	n, err := d.fetch(ctx, http.MethodPost, "/v1/live", overviewCalls, io.Discard)
	d.received.Add(n)
	if n == 0 || ctx.Err() == nil {
		return errors.Join(errors.New("a dashboard's stream failed"), err)
	}
	return nil
}

// cpuSeconds returns the server's total CPU time, according to its metrics.
func (d *dashboards) cpuSeconds(ctx context.Context) (seconds float64, err error) {
	var metrics strings.Builder
	if _, err := d.fetch(ctx, http.MethodGet, "/metrics", "", &metrics); err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(metrics.String(), "\nprocess_cpu_seconds_total ")
	if _, err := fmt.Sscan(rest, &seconds); err != nil {
		return 0, fmt.Errorf("%s/metrics has no process_cpu_seconds_total: %w", d.url, err)
	}
	return seconds, nil
}

// fetch sends a request, copies the response body to w, and returns the number of bytes copied.
func (d *dashboards) fetch(ctx context.Context, method, path, body string, w io.Writer) (int64, error) {
	request, err := http.NewRequestWithContext(ctx, method, d.url+path, strings.NewReader(body))
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return 0, fmt.Errorf("%s: %s", path, response.Status)
	}
	return io.Copy(w, response.Body)
}
