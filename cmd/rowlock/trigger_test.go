package main

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestTriggerNamesTheRunThatItReplaced(t *testing.T) {
	t.Parallel()
	s := started(t, "server", "--data-dir", t.TempDir(), "--node-id", "n1", "--bootstrap-expect", "1")
	defer s.stop()
	c, err := client.New(client.Config{Addrs: []string{s.API}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	trigger := func(kind string) (id, notes string) {
		t.Helper()
		_, err := rowlockv1.NewScheduleServiceClient(c.Conn()).PutSchedule(t.Context(), &rowlockv1.PutScheduleRequest{
			Name: "s", Spec: &rowlockv1.ScheduleSpec{Expression: "@yearly"}, Task: &rowlockv1.NewTask{Queue: "q", Kind: kind},
		})
		if err != nil {
			t.Fatal(err)
		}
		code, stdout, stderr := run(t, s.API, "schedule", "trigger", "s")
		if code != cli.ExitDone {
			t.Fatalf("exit code %d: %s", code, stderr)
		}
		return strings.TrimSpace(stdout), stderr
	}

	outdated, _ := trigger("old")
	_, err = rowlockv1.NewWorkerServiceClient(c.Conn()).OpenSession(t.Context(), &rowlockv1.OpenSessionRequest{
		Worker: &rowlockv1.WorkerInfo{WorkerId: "w1", Queues: []*rowlockv1.QueueWeight{{Queue: "q"}}, Kinds: []string{"new"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, notes := trigger("new"); !strings.Contains(notes, "(task "+outdated+") was cancelled") {
		t.Errorf("got %q, want a note about task %s", notes, outdated)
	}
}
