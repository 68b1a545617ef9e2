package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// setup is how a peer's servers are started. The zero value is plain TCP without a delay.
type setup struct {
	secure bool          // TLS, and a token or password
	rtt    time.Duration // between members
}

func (s setup) String() string {
	switch {
	case s.secure:
		return "TLS"
	case s.rtt > 0:
		return fmt.Sprintf("%d ms between members", s.rtt.Milliseconds())
	}
	return "plain"
}

// roundTrips are the delays between members that are measured.
var roundTrips = []time.Duration{2 * time.Millisecond, 10 * time.Millisecond}

// part is a group of columns that -only can select. Consecutive parts with the same setup share their servers.
type part struct {
	name    string
	setup   setup
	applies func(p peer) bool
	measure func(ctx context.Context, s system, each time.Duration, f figures) error
}

func parts() []part {
	runsTasks := func(p peer) bool { return p.members > 0 }
	all := []part{
		{"base", setup{}, func(p peer) bool { return !p.connectionsOnly }, measureBase},
		{"connections", setup{}, func(p peer) bool { return runsTasks(p) || p.connectionsOnly }, measureConnections},
		{"http", setup{}, func(p peer) bool { return p.http }, measureHTTP},
		{"payloads", setup{}, runsTasks, measureLarge},
		{"tls", setup{secure: true}, func(p peer) bool { return p.tls }, measureTLS},
	}
	for _, rtt := range roundTrips {
		all = append(all, part{"rtt", setup{rtt: rtt}, func(p peer) bool { return p.members > 1 }, measureDelayed(rtt)})
	}
	return all
}

// job is one start of a peer's servers, and the parts that are measured on them.
type job struct {
	peer  peer
	setup setup
	parts []part
}

func (j job) String() string { return fmt.Sprintf("%s (%s)", j.peer.name, j.setup) }

func (j job) start(ctx context.Context, h *host) (_ system, err error) {
	h.rtt = j.setup.rtt
	if j.setup.secure {
		if h.credentials, err = newCredentials(h.dir); err != nil {
			return nil, err
		}
	}
	return j.peer.start(ctx, h)
}

func (j job) measure(ctx context.Context, s system, each time.Duration) (figures, error) {
	f := figures{}
	for _, p := range j.parts {
		if err := p.measure(ctx, s, each, f); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// plan returns the jobs of a round. Each word of only names a part or matches the names of peers. If no word names a part, all parts are
// selected, and likewise for peers. The word "single" omits clusters.
func plan(only string) ([]job, error) {
	var partNames, peerWords []string
	candidates := peers()
	for word := range strings.SplitSeq(strings.ToLower(only), ",") {
		switch word = strings.TrimSpace(word); {
		case word == "":
		case word == "single":
			candidates = slices.DeleteFunc(candidates, func(p peer) bool { return p.matches("members") })
		case slices.ContainsFunc(parts(), func(p part) bool { return p.name == word }):
			partNames = append(partNames, word)
		case slices.ContainsFunc(peers(), func(p peer) bool { return p.matches(word) }):
			peerWords = append(peerWords, word)
		default:
			return nil, fmt.Errorf("-only: %q is neither a part nor in the name of a system", word)
		}
	}
	var jobs []job
	for _, p := range candidates {
		if peerWords != nil && !slices.ContainsFunc(peerWords, p.matches) {
			continue
		}
		for _, part := range parts() {
			if !part.applies(p) || partNames != nil && !slices.Contains(partNames, part.name) {
				continue
			}
			if n := len(jobs); n == 0 || jobs[n-1].peer.name != p.name || jobs[n-1].setup != part.setup {
				jobs = append(jobs, job{peer: p, setup: part.setup})
			}
			last := &jobs[len(jobs)-1]
			last.parts = append(last.parts, part)
		}
	}
	if jobs == nil {
		return nil, fmt.Errorf("-only %q selects nothing that can be measured", only)
	}
	return jobs, nil
}

// enqueueRate describes a measurement of single enqueues into a separate queue.
type enqueueRate struct {
	column  column
	queue   string
	open    opener
	callers int
	ledger  *ledger
}

func measureRates(ctx context.Context, s system, each time.Duration, f figures, rates ...enqueueRate) (err error) {
	for _, r := range rates {
		if f[r.column], err = enqueue(ctx, s, r.open, r.queue, r.ledger, r.callers, 1, each); err != nil {
			return fmt.Errorf("%s: %w", r.column.short, err)
		}
	}
	return nil
}

func measureConnections(ctx context.Context, s system, each time.Duration, f figures) error {
	return measureRates(ctx, s, each, f, enqueueRate{ownConnections, "connections", s.(connector).connect, manyCallers, newLedger()})
}

func measureLarge(ctx context.Context, s system, each time.Duration, f figures) error {
	return measureRates(ctx, s, each, f, enqueueRate{largePayloads, "large", s.produce, manyCallers, newLargeLedger()})
}

func measureHTTP(ctx context.Context, s system, each time.Duration, f figures) error {
	open := s.(httpConnector).connectHTTP
	return measureRates(ctx, s, each, f,
		enqueueRate{httpOne, "http-one", open, 1, newLedger()}, enqueueRate{httpMany, "http-many", open, manyCallers, newLedger()})
}

func measureTLS(ctx context.Context, s system, each time.Duration, f figures) error {
	return measureRates(ctx, s, each, f, enqueueRate{tlsShared, "shared", s.produce, manyCallers, newLedger()},
		enqueueRate{tlsConnections, "connections", s.(connector).connect, manyCallers, newLedger()})
}

// measureDelayed measures members that reach each other through delaying proxies.
func measureDelayed(rtt time.Duration) func(context.Context, system, time.Duration, figures) error {
	return func(ctx context.Context, s system, each time.Duration, f figures) error {
		measured, err := measureRTT(rtt)
		if err != nil {
			return fmt.Errorf("round trip: %w", err)
		}
		times, err := pickup(ctx, s, each)
		if err != nil {
			return fmt.Errorf("pick-up: %w", err)
		}
		f[roundTrip.at(rtt)], f[pickupP50.at(rtt)] = measured, times.P50
		err = measureRates(ctx, s, each, f, enqueueRate{enqueueOne.at(rtt), "one", s.produce, 1, newLedger()},
			enqueueRate{enqueueMany.at(rtt), "many", s.produce, manyCallers, newLedger()})
		if err != nil {
			return err
		}
		if rate := f[enqueueOne.at(rtt)]; rate*rtt.Seconds() > 1 {
			return fmt.Errorf("one caller enqueued %.0f tasks per second, so replication does not pass through the delay of %s", rate, rtt)
		}
		f[enqueueBatch.at(rtt)], err = enqueue(ctx, s, s.produce, "batched", newLedger(), batchCallers, batchSize, each)
		return err
	}
}
