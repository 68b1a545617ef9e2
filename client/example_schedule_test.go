package client_test

import (
	"context"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
)

// Report holds the arguments of a scheduled task. The servers expand the placeholder in For at each tick.
type Report struct {
	For string `json:"for"`
}

// Kind implements client.Args.
func (Report) Kind() string { return "report" }

// This schedule enqueues a task every night, Berlin time. Its history records the outcome of every tick.
func ExampleSchedules_Put() {
	ctx := context.Background()
	c := connect()
	defer c.Close()
	schedules := c.Schedules()

	_, err := schedules.Put(ctx, "nightly-report", "30 2 * * *", Report{For: "{{nominal_time}}"},
		client.InZone("Europe/Berlin"),
		client.WithJitter(5*time.Minute),
		client.OnOverlap(client.OverlapQueueOne),
		client.TaskOptions(client.Queue("reports"), client.Timeout(time.Hour)))
	if err != nil {
		fmt.Println(err)
		return
	}
	// Backfill three nights in March.
	march := time.Date(2026, time.March, 1, 0, 0, 0, 0, time.UTC)
	made, err := schedules.Backfill(ctx, "nightly-report", client.Backfill{From: march, To: march.AddDate(0, 0, 3)})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(len(made), "tasks")
	// A second backfill skips them, and a preview says so.
	again, err := schedules.Backfill(ctx, "nightly-report", client.Backfill{From: march, To: march.AddDate(0, 0, 1), DryRun: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("the first night has", again[0].History, "and is skipped:", again[0].Skipped)
	for tick, err := range schedules.History(ctx, "nightly-report") {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(tick.Outcome, "by", tick.Origin)
	}
	// Output:
	// 3 tasks
	// the first night has fired and is skipped: true
	// fired by backfill
	// fired by backfill
	// fired by backfill
}
