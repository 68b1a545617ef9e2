package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/worker"
)

func TestSenderIsToldOfAFailedInvitationUnderOneKey(t *testing.T) {
	var server clienttest.Shared
	defer server.Stop()
	c, err := server.Connect(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	valid, err := c.Enqueue(t.Context(), inviteArgs{From: "ada@example.com", To: "eve@example.com"})
	if err != nil {
		t.Fatal(err)
	}
	wantMail(t, c, 1, valid.ID+" to eve@example.com: ada@example.com has invited you\n")

	invalid, err := c.Enqueue(t.Context(), inviteArgs{From: "ada@example.com", To: "bob"})
	if err != nil {
		t.Fatal(err)
	}
	notice := invalid.ID + "/failed to ada@example.com: bob was not invited (failed)\n"
	wantMail(t, c, 2, notice)

	if _, err := c.Retry(t.Context(), invalid.ID); err != nil {
		t.Fatal(err)
	}
	wantMail(t, c, 2, notice)
}

// wantMail runs the given number of tasks, and checks the mail that they send.
func wantMail(t *testing.T, c *client.Client, tasks int, want string) {
	t.Helper()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}, Concurrency: 1, MaxTasks: tasks})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	mailer{&out}.register(w)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := w.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); got != want {
		t.Fatalf("got the mail %q, want %q", got, want)
	}
}
