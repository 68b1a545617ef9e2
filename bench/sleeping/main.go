// Sleeping measures the memory of a server whose tasks are all asleep. It needs Linux.
//
//	go run ./bench/sleeping -rowlock bin/rowlock [-tasks 1000000] [-steps 0]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/internal/loadgen"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/process"
)

const (
	queue        = "sleeping"
	payloadBytes = 100
	// round is the number of tasks that are put to sleep at a time.
	round = 250
	// restTime lets an idle server return memory to the system.
	restTime = 20 * time.Second
)

func main() {
	binary := flag.String("rowlock", "bin/rowlock", "the binary")
	tasks := flag.Int("tasks", 1_000_000, "number of tasks")
	steps := flag.Int("steps", 0, "number of small steps that each task records before it sleeps, up to 3")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *binary, *tasks, *steps)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "sleeping:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, binary string, tasks, steps int) (err error) {
	dir, err := os.MkdirTemp("", "rowlock-sleeping-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	node, err := process.StartNode(ctx, binary, nil, "dev", "--data-dir", dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Kill()) }()
	conn, err := grpc.NewClient(node.API, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := wait(ctx, 2*time.Second); err != nil { // until the feature level has risen
		return err
	}
	for done := 0; done < tasks; done += round {
		if err := putToSleep(ctx, conn, min(round, tasks-done), steps); err != nil {
			return err
		}
	}
	q, err := pb.NewQueueServiceClient(conn).GetQueue(ctx, &pb.GetQueueRequest{Name: queue})
	if err != nil {
		return err
	}
	fmt.Println("sleeping tasks:", q.GetQueue().GetScheduled())
	return errors.Join(printMemory("right afterwards", node.PID()), wait(ctx, restTime), printMemory("at rest", node.PID()))
}

// putToSleep enqueues n tasks, and records steps and a sleep for each.
func putToSleep(ctx context.Context, conn *grpc.ClientConn, n, steps int) error {
	workers, enqueue := pb.NewWorkerServiceClient(conn), &pb.EnqueueRequest{}
	for range n {
		enqueue.Tasks = append(enqueue.Tasks, &pb.NewTask{Queue: queue, Kind: "remind", Payload: make([]byte, payloadBytes)})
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

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
