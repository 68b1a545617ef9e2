package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/loadgen"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	sleepingPayloadBytes = 100
	// sleepBatch is the number of tasks that are put to sleep at a time.
	sleepBatch = 250
	// restTime lets an idle server return memory to the system.
	restTime = 20 * time.Second
)

// sleeping measures the memory of a server whose tasks are all in a durable sleep.
type sleeping struct {
	workspace
	tasks, steps int
}

func (c *sleeping) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.IntVar(&c.tasks, "tasks", 1_000_000, "number of tasks")
	flags.IntVar(&c.steps, "steps", 0, "number of small steps that each task records before it sleeps, up to 3")
}

func (c *sleeping) run(ctx context.Context) error { return c.inTempDir(ctx, c.measure) }

func (c *sleeping) measure(ctx context.Context) (err error) {
	s, err := c.start(ctx, "sleeping", "dev")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := awaitFeatureLevel(ctx, s.client); err != nil {
		return err
	}
	for done := 0; done < c.tasks; done += sleepBatch {
		if err := putToSleep(ctx, s.client.Conn(), min(sleepBatch, c.tasks-done), c.steps); err != nil {
			return err
		}
	}
	q, err := s.client.Queues().Get(ctx, queue)
	if err != nil {
		return err
	}
	fmt.Println("sleeping tasks:", q.Scheduled)
	return errors.Join(printMemory("right after the load", s.node.PID()), sleep.For(ctx, restTime), printMemory("at rest", s.node.PID()))
}

// putToSleep enqueues n tasks, and records steps and a sleep for each.
func putToSleep(ctx context.Context, conn grpc.ClientConnInterface, n, steps int) error {
	workers, enqueue := pb.NewWorkerServiceClient(conn), &pb.EnqueueRequest{}
	for range n {
		enqueue.Tasks = append(enqueue.Tasks, &pb.NewTask{Queue: queue, Kind: "remind", Payload: make([]byte, sleepingPayloadBytes)})
	}
	if _, err := pb.NewTaskServiceClient(conn).Enqueue(ctx, enqueue); err != nil {
		return err
	}
	session, err := workers.OpenSession(ctx, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: queue}}}})
	if err != nil {
		return err
	}
	for n > 0 {
		leased, err := workers.Lease(ctx, &pb.LeaseRequest{SessionId: session.GetSessionId(), MaxTasks: uint32(n)})
		if err != nil {
			return err
		}
		n -= len(leased.GetTasks())
		write, suspend := &pb.WriteJournalRequest{}, &pb.ExchangeRequest{SessionId: session.GetSessionId()}
		for _, t := range leased.GetTasks() {
			id, token := t.GetId(), t.GetToken()
			for i := range steps {
				write.Writes = append(write.Writes,
					&pb.JournalWrite{TaskId: id, Token: token, Kind: pb.JournalEntry_step, Name: fmt.Sprint("mail ", i), Value: []byte(`{"sent":true}`)})
			}
			write.Writes = append(write.Writes,
				&pb.JournalWrite{TaskId: id, Token: token, Kind: pb.JournalEntry_sleep, Name: "one week", Seconds: 7 * 86400})
			suspend.Outcomes = append(suspend.Outcomes, &pb.Outcome{TaskId: id, Token: token, Result: &pb.Outcome_Suspended{}})
		}
		if _, err := pb.NewStepServiceClient(conn).WriteJournal(ctx, write); err != nil {
			return err
		}
		if _, err := workers.Exchange(ctx, suspend); err != nil {
			return err
		}
	}
	_, err = workers.CloseSession(ctx, &pb.CloseSessionRequest{SessionId: session.GetSessionId()})
	return err
}

func printMemory(when string, pid int) error {
	memory, err := loadgen.ProcessMemory(pid)
	if err != nil {
		return err
	}
	fmt.Printf("anonymous memory %s: %.0f MB\n", when, float64(memory.Anon)/1e6)
	return nil
}
