// Agent is a worker for a travel agent. Each user has one task, which the first message starts and a day of silence ends. For each
// message, it reserves a room, waits for an approval and books the room. If it cannot book, it releases the reservation.
//
//	rowlock task send --queue agents --unique-key ada inbox --payload '"Paris"' --start --kind agent
//	rowlock task send --queue agents --unique-key ada approval-1 --payload true
//	rowlock task cancel ID --grace 1m
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type agentArgs struct{}

func (agentArgs) Kind() string { return "agent" }

func agent(ctx context.Context, _ *worker.Task[agentArgs]) error {
	turn, err := steps.Checkpoint(ctx, "turn", 1)
	if err != nil {
		return err
	}
	for {
		city, err := steps.Receive[string](ctx, "turn/message", "inbox", 24*time.Hour)
		if errors.Is(err, steps.ErrSignalTimeout) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := answer(ctx, turn.Value(), city); err != nil {
			return err
		}
		// Forgetting keeps the journal small, and gives the next turn's steps new idempotency keys. Unreceived messages are kept.
		if err := turn.Save(ctx, turn.Value()+1, steps.Forget("turn/")); err != nil {
			return err
		}
	}
}

var errRejected = errors.New("the user rejected the room")

// answer handles one message.
func answer(ctx context.Context, turn int, city string) error {
	room, err := steps.Run(ctx, "turn/plan", func(ctx context.Context) (string, error) {
		fmt.Println(steps.IdempotencyKey(ctx, "turn/plan"), "planning", city)
		time.Sleep(200 * time.Millisecond) // a call to a language model
		return "Hotel " + city, nil
	}, steps.Timeout(time.Minute))
	if err != nil {
		return err
	}
	if err := callHotel(ctx, "reserve", room); err != nil {
		return err
	}
	err = bookIfApproved(ctx, turn, room)
	_, failed := errors.AsType[*steps.StepFailedError](err)
	switch {
	case errors.Is(err, errRejected), errors.Is(err, steps.ErrSignalTimeout), failed:
		return callHotel(ctx, "release", room)
	case errors.Is(err, steps.ErrTaskCancelled):
		if err := callHotel(ctx, "release", room); err != nil {
			return err
		}
	}
	return err
}

func bookIfApproved(ctx context.Context, turn int, room string) error {
	// Each turn has its own mailbox, so that a late approval cannot book the next room.
	approved, err := steps.Receive[bool](ctx, "turn/approval", fmt.Sprint("approval-", turn), 72*time.Hour)
	if err != nil {
		return err
	}
	if !approved {
		return errRejected
	}
	return callHotel(ctx, "book", room)
}

// callHotel stands for a request to a hotel's API, which uses the idempotency key to ignore a repeated request.
func callHotel(ctx context.Context, action, room string) error {
	name := "turn/" + action
	return steps.Exec(ctx, name, func(ctx context.Context) error {
		if action == "book" && room == "Hotel Atlantis" {
			return worker.Permanent(errors.New("the hotel is closed"))
		}
		_, err := fmt.Println(steps.IdempotencyKey(ctx, name), action, room)
		return err
	}, steps.MaxAttempts(5), steps.Timeout(30*time.Second))
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"agents": 10}})
	if err != nil {
		return err
	}
	worker.Handle(w, agent)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
