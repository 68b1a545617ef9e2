package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/workertest"
)

func TestDigestIsSentAtItsFirstLimit(t *testing.T) {
	for interval, want := range map[time.Duration]int{2 * quietPeriod: 1, 59 * time.Second: 11, time.Second: maxSize} {
		var sends []workertest.Option
		for n := range 2 * maxSize {
			sends = append(sends, workertest.SendAfter(time.Duration(n)*interval, "events", "*"))
		}
		var out strings.Builder
		r := workertest.Run(t, mailer{&out}.digest, digestArgs{"ada"}, sends...)
		if got := strings.Count(out.String(), "*"); r.Kind != worker.Completed || got != want {
			t.Errorf("an event every %v: got %d events and %v (%v), want %d", interval, got, r.Kind, r.Err, want)
		}
	}
}

func TestRemainingEventsFormTheNextDigest(t *testing.T) {
	var server clienttest.Shared
	defer server.Stop()
	c, err := server.Connect(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	start := client.NewTask{Args: digestArgs{"ada"}, Options: []client.Option{client.Unique("ada")}}
	var events []string
	for n := range 2 * maxSize {
		events = append(events, fmt.Sprint(n))
		if _, err := c.SendOrStart(ctx, start, "events", events[n]); err != nil {
			t.Fatal(err)
		}
	}
	w, err := worker.New(c, worker.Config{Concurrency: 1, UntilEmpty: true})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	worker.Handle(w, mailer{&out}.digest)
	err = w.Run(ctx)
	first, second, _ := strings.Cut(out.String(), "\n")
	firstKey, first, _ := strings.Cut(first, " ada ")
	secondKey, second, _ := strings.Cut(second, " ada ")
	if err != nil || firstKey == secondKey || first != fmt.Sprint(events[:maxSize]) || second != fmt.Sprintln(events[maxSize:]) {
		t.Errorf("got %q (%v), want each event once, in two digests with different keys", &out, err)
	}
}
