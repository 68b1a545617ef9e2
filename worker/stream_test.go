package worker

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// fakeLeader keeps chunks by the rule of the servers. lose decides whether a response is lost.
type fakeLeader struct {
	rowlockv1.StepServiceClient
	chunks   map[string][]string // by step
	requests int
	lose     func() bool
}

func (f *fakeLeader) WriteStream(_ context.Context, req *rowlockv1.WriteStreamRequest, _ ...grpc.CallOption) (*rowlockv1.WriteStreamResponse, error) {
	f.requests++
	out := &rowlockv1.WriteStreamResponse{}
	for _, w := range req.GetWrites() {
		for i, c := range w.GetChunks() {
			if int(w.GetAfter())+i == len(f.chunks[w.GetStep()]) {
				f.chunks[w.GetStep()] = append(f.chunks[w.GetStep()], string(c))
			}
		}
		result := &rowlockv1.StreamWriteResult{Stored: uint32(len(f.chunks[w.GetStep()]))}
		if w.GetStep() == "refused" {
			result = &rowlockv1.StreamWriteResult{Error: &rowlockv1.Status{Reason: "no_output"}}
		}
		out.Results = append(out.Results, result)
	}
	if f.lose != nil && f.lose() {
		return nil, context.DeadlineExceeded
	}
	return out, nil
}

// startStreams runs a sender until the test ends, and returns a function that opens a step's stream.
func startStreams(t *testing.T, config Config) (*fakeLeader, func(step string) io.WriteCloser) {
	config.Logger = slog.New(slog.DiscardHandler)
	leader := &fakeLeader{chunks: map[string][]string{}}
	sender := newStreamSender(config, leader)
	go sender.run(t.Context())
	return leader, func(step string) io.WriteCloser {
		return sender.OpenStream(&rowlockv1.LeasedTask{}, journal.StepRun{Step: step, Number: 1})
	}
}

func settleStreams() {
	synctest.Sleep(time.Minute)
}

// TestStreamArrivesWhole cuts text at random bytes, loses responses and replaces the leader.
func TestStreamArrivesWhole(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			leader, open := startStreams(t, Config{})
			leader.lose = func() bool { return leader.requests%3 == 0 }
			text, w := strings.Repeat("aé€😀", 40_000), open("s")
			var before []string
			for rest := text[:len(text)-1]; rest != ""; {
				n := min(1+random.IntN(1<<random.IntN(19)), len(rest))
				io.WriteString(w, rest[:n])
				if rest = rest[n:]; random.IntN(2) == 0 {
					settleStreams()
					before = leader.chunks["s"]
					clear(leader.chunks)
				}
			}
			io.WriteString(w, text[len(text)-1:])
			settleStreams()
			got := leader.chunks["s"]
			if strings.Join(got, "") != text || !slices.Equal(got[:len(before)], before) {
				t.Fatalf("seed %d: the text or its chunks have changed", seed)
			}
			if slices.ContainsFunc(got, func(c string) bool { return c == "" || len(c) > chunkOutput || !utf8.ValidString(c) }) {
				t.Errorf("seed %d: a chunk is empty, too large or not UTF-8", seed)
			}
		})
	}
}

func TestStreamLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, open := startStreams(t, Config{})
		large := make([]byte, streamBytes+1)
		var all []io.WriteCloser
		for i := range allStreamBytes/streamBytes + 1 {
			all = append(all, open(fmt.Sprint(i)))
			if n, err := all[i].Write(large); n != len(large) || err != nil {
				t.Fatalf("wrote %d bytes: %v", n, err)
			}
		}
		settleStreams()
		all[0].Close()
		io.WriteString(all[len(all)-1], "after a gap")
		io.WriteString(open("later"), "fits")
		settleStreams()
		for step, want := range map[string]int{"0": streamBytes, fmt.Sprint(len(all) - 1): 0, "later": 4} {
			if got := len(strings.Join(leader.chunks[step], "")); got != want {
				t.Errorf("step %s sent %d bytes, want %d", step, got, want)
			}
		}
	})
}

func TestStreamSendsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disabled, open := startStreams(t, Config{NoOutput: true})
		io.WriteString(open("s"), "without output")
		leader, open := startStreams(t, Config{})
		ended, refused := open("s"), open("refused")
		ended.Close()
		io.WriteString(ended, "after the run")
		for range 2 {
			io.WriteString(refused, "only once")
			settleStreams()
		}
		if disabled.requests != 0 || leader.requests != 1 || leader.chunks["s"] != nil {
			t.Errorf("%d and %d requests sent %v", disabled.requests, leader.requests, leader.chunks)
		}
	})
}
