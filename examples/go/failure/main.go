// Failure is a worker that sends invitations, and tells the sender about each one that has failed permanently.
//
//	rowlock enqueue invites --kind invite --payload '{"from":"ada@example.com","to":"bob"}' --on-failure invite_failed
package main

import (
	"context"
	"fmt"
	"io"
	"net/mail"
	"os"
	"os/signal"
	"syscall"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const (
	queue       = "invites"
	failureKind = "invite_failed"
)

type inviteArgs struct {
	From string `json:"from"`
	To   string `json:"to"`
}

func (inviteArgs) Kind() string { return "invite" }

// EnqueueOptions names the failure handler in each invitation that a Go program enqueues.
func (inviteArgs) EnqueueOptions() []client.Option {
	return []client.Option{
		client.Queue(queue),
		client.OnFinalFailure(failureKind, queue),
	}
}

// mailer stands for a mail service, which uses the idempotency key to ignore a repeated request.
type mailer struct{ out io.Writer }

func (m mailer) send(idempotencyKey, to, text string) error {
	_, err := fmt.Fprintf(m.out, "%s to %s: %s\n", idempotencyKey, to, text)
	return err
}

func (m mailer) invite(_ context.Context, t *worker.Task[inviteArgs]) error {
	if _, err := mail.ParseAddress(t.Args.To); err != nil {
		return worker.Permanent(err)
	}
	return m.send(t.ID, t.Args.To, t.Args.From+" has invited you")
}

// inviteFailed runs when an invitation becomes a dead letter, even one that expired or crashed its workers. It leaves out
// t.Failure.Error, which can reveal internal details.
func (m mailer) inviteFailed(_ context.Context, t *worker.Task[inviteArgs]) error {
	// The dead letter keeps its ID if it is retried and fails again, so the sender gets only one mail.
	key := t.Failure.TaskID + "/failed"
	text := fmt.Sprintf("%s was not invited (%s)", t.Args.To, t.Failure.Reason)
	return m.send(key, t.Args.From, text)
}

func (m mailer) register(w *worker.Worker) {
	worker.Handle(w, m.invite)
	worker.HandleFailure(w, failureKind, m.inviteFailed)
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
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		return err
	}
	mailer{os.Stdout}.register(w)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
