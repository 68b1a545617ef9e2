package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
)

// Watch streams task events from a position. Starting at the position of a list ensures that no change is missed.
func ExampleClient_Watch() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	c := connect()
	defer c.Close()
	ids := enqueue(ctx, c, "watched", 1)

	_, _, position, err := c.PageAt(ctx, client.Query{Queue: "watched"})
	if err != nil {
		fmt.Println(err)
		return
	}
	if _, err := c.Cancel(ctx, ids...); err != nil {
		fmt.Println(err)
		return
	}
	for event, err := range c.Watch(ctx, client.WatchQuery{Queue: "watched", After: position}) {
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(event.From, "to", event.To)
		break
	}
	// Output: pending to cancelled
}

// Result waits for a task and decodes the value that its handler returned.
func ExampleResult() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	c := connect()
	defer c.Close()
	ids := enqueue(ctx, c, "results", 1)
	if _, err := c.Cancel(ctx, ids...); err != nil { // there is no worker in this example
		fmt.Println(err)
		return
	}

	_, err := client.Result[string](ctx, c, ids[0])
	failed, ok := errors.AsType[*client.TaskFailedError](err)
	fmt.Println(ok && failed.Task.Reason == "cancelled")
	// Output: true
}

// Debounce merges calls in quick succession into one task, with the arguments of the last call.
func ExampleDebounce() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	quiet := client.Debounce("ada", time.Minute, time.Hour)
	for _, to := range []string{"ada@example.com", "lovelace@example.com"} {
		receipt, err := c.Enqueue(ctx, SendEmail{To: to}, client.Queue("debounced"), quiet)
		if err != nil {
			fmt.Println(err)
			return
		}
		task, err := c.Get(ctx, receipt.ID)
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(receipt.Existing, task.State, string(task.Payload))
	}
	// Output:
	// false scheduled {"to":"ada@example.com"}
	// true scheduled {"to":"lovelace@example.com"}
}

// A queue with a size limit refuses further tasks when it is full.
func ExampleQueues_Set_bounds() {
	ctx := context.Background()
	c := connect()
	defer c.Close()

	if _, err := c.Queues().Set(ctx, "small", client.QueueSettings{MaxTasks: 1}); err != nil {
		fmt.Println(err)
		return
	}
	enqueue(ctx, c, "small", 1)
	_, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"}, client.Queue("small"))
	fmt.Println(errors.Is(err, client.ErrQueueFull))
	// Output: true
}
