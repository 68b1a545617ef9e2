package access_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestLongPollsEndWithTheirToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		for method, req := range map[string]proto.Message{
			pb.WorkerService_Lease_FullMethodName:    &pb.LeaseRequest{WaitSeconds: 60},
			pb.WorkerService_Exchange_FullMethodName: &pb.ExchangeRequest{WaitSeconds: 60, MaxTasks: 1},
			pb.WatchService_WaitTask_FullMethodName:  &pb.WaitTaskRequest{},
			pb.StepService_ReadStream_FullMethodName: &pb.ReadStreamRequest{},
		} {
			name := string(req.ProtoReflect().Descriptor().Name())
			for change, want := range map[string]codes.Code{"revoked": codes.Unauthenticated, "restricted": codes.Unavailable} {
				for suffix, waits := range map[string]bool{"-waiting": true, "-responding": false} {
					name := name + change + suffix
					g, ctx := c.runningGuard(c.grant(name, "worker:*", "reader:*"))
					reply, err := g.Unary(access.Clients, method, func(ctx context.Context, _ any) (any, error) {
						if change == "revoked" {
							c.do(c.root, "RevokeToken", `{"name":%q}`, name)
						} else {
							c.do(c.root, "SetGrants", `{"name":%q, "grants":[{"role":"worker", "queues":["q"]}]}`, name)
						}
						if !waits {
							return &pb.LeaseResponse{}, nil
						}
						if <-ctx.Done(); !errors.Is(ctx.Err(), context.Canceled) {
							t.Errorf("%s waited until its deadline, want it to be cancelled", name)
						}
						return nil, ctx.Err()
					})(ctx, req)
					if got := fault.Status(err).Code(); reply != nil || got != want {
						t.Errorf("%s: got response %v and error %v, want %s", name, reply, err, want)
					}
				}
			}
		}
	})
}

// runningGuard returns a guard that checks its callers periodically, and the context of a request with a token.
func (c *cluster) runningGuard(token string) (*access.Guard, context.Context) {
	g := access.New(access.Config{
		Node: c.node, Bootstrap: access.Bootstrap{Hashes: []access.Hash{access.HashOf(c.root)}}, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Peers: func() []string { return nil },
	})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		g.Run(c.t.Context())
	}()
	c.t.Cleanup(func() { <-stopped })
	return g, metadata.NewIncomingContext(c.as(""), metadata.Pairs("authorization", "Bearer "+token))
}

func TestWaitTaskEndsWhenItsTokenExpires(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		id := c.do(c.root, "Enqueue", `{"tasks":[{"queue":"q"}]}`).at("results", 0, "task_id")
		token := c.do(c.root, "CreateToken", `{"name":"brief", "grants":[{"role":"reader"}], "ttl_seconds":1}`).at("secret")
		c.expect(codes.Unauthenticated, token, "WaitTask", `{"id":%q, "wait_seconds":50}`, id)
	})
}
