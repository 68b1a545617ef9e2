package main

import (
	"errors"
	"testing"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestSchedulingSettingsInTheGoClient(t *testing.T) {
	server := started(t, "dev")
	defer server.stop()
	c, err := client.New(client.Config{Addrs: []string{server.API}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	type settings = client.QueueSettings
	both := settings{Fairness: client.FairnessTime, BegunFirst: true}
	for i, step := range []struct {
		set    settings
		fields []string
		want   settings
	}{
		{set: both, fields: []string{"max_attempts"}},
		{set: both, want: both},
		{set: settings{MaxAttempts: 3}, want: both},
		{set: settings{Fairness: client.FairnessTurns}, want: settings{BegunFirst: true}},
		{set: settings{Fairness: client.FairnessTime}, want: both},
		{fields: []string{"fairness", "begun_first"}},
	} {
		q, err := c.Queues().Set(t.Context(), "q", step.set, step.fields...)
		if err != nil || q.Settings.Fairness != step.want.Fairness || q.Settings.BegunFirst != step.want.BegunFirst {
			t.Fatalf("step %d: got %+v (%v), want the settings %+v", i, q, err, step.want)
		}
	}

	if _, err := c.Queues().Set(t.Context(), "q", settings{Fairness: "slots"}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("an unknown name: got %v, want ErrInvalid", err)
	}
	request := &pb.SetQueueRequest{Name: "q", Settings: &pb.QueueSettings{Fairness: pb.QueueSettings_Fairness(7).Enum()}}
	if _, err := pb.NewQueueServiceClient(c.Conn()).SetQueue(t.Context(), request); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("an unknown number: got %v, want ErrInvalid", err)
	}
}
