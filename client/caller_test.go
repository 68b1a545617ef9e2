package client_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

const serviceToken = "a-bootstrap-token-that-is-long-enough-to-pass"

type tokenKey struct{}

func withToken(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, tokenKey{}, token)
}

// bearer returns the header with the token in ctx, or else with that of the service.
func bearer(ctx context.Context) string {
	if token, ok := ctx.Value(tokenKey{}).(string); ok {
		return "Bearer " + token
	}
	return "Bearer " + serviceToken
}

// contextCredentials take the token from the context.
type contextCredentials struct {
	// onlyInRequests makes them fail outside a request, as gRPC's OAuth credentials do.
	onlyInRequests bool
}

func (contextCredentials) RequireTransportSecurity() bool { return false }

func (c contextCredentials) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	if _, ok := credentials.RequestInfoFromContext(ctx); c.onlyInRequests && !ok {
		return nil, errors.New("there is no request")
	}
	return map[string]string{"Authorization": bearer(ctx)}, nil
}

func addToken(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	return invoke(metadata.AppendToOutgoingContext(ctx, "authorization", bearer(ctx)), method, req, reply, cc, options...)
}

// startWithTokens starts a server that requires tokens, and returns its address.
func startWithTokens(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	binary, err := process.Build(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "token")
	if err := os.WriteFile(file, []byte(serviceToken), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := clienttest.Start(binary, "--bootstrap-token-file", file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Stop() })
	return s.Addr
}

// team has a token that reads only its own queue, and a task there.
type team struct{ token, task string }

func newToken(t *testing.T, service *client.Client, role, queue string) string {
	t.Helper()
	req := &rowlockv1.CreateTokenRequest{Name: queue, Grants: []*rowlockv1.Grant{{Role: role, Queues: []string{queue}}}}
	created, err := rowlockv1.NewAccessServiceClient(service.Conn()).CreateToken(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return created.GetSecret()
}

func newTeam(t *testing.T, service *client.Client, queue string) team {
	t.Helper()
	receipt, err := service.Enqueue(t.Context(), SendEmail{}, client.Queue(queue))
	if err != nil {
		t.Fatal(err)
	}
	return team{newToken(t, service, "reader", queue), receipt.ID}
}

func withHeader(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}

// TestAnEnqueueHasItsCallersToken lets two teams enqueue at once, into their own queue and into that of the other.
func TestAnEnqueueHasItsCallersToken(t *testing.T) {
	t.Parallel()
	addrs := []string{startWithTokens(t)}
	service := newClient(t, client.Config{Addrs: addrs, CallCredentials: contextCredentials{}})
	tokens := map[string]string{}
	for _, queue := range []string{"sales", "payroll"} {
		tokens[queue] = newToken(t, service, "producer", queue)
	}

	for name, test := range map[string]struct {
		credentials credentials.PerRPCCredentials
		as          func(context.Context, string) context.Context
	}{
		"metadata":            {nil, withHeader},
		"credentials":         {contextCredentials{}, withToken},
		"request credentials": {contextCredentials{onlyInRequests: true}, withToken},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t, client.Config{Addrs: addrs, CallCredentials: test.credentials})
			var calls sync.WaitGroup
			for team, token := range tokens {
				ctx := test.as(t.Context(), token)
				for _, queue := range slices.Repeat([]string{"sales", "payroll"}, 10) {
					calls.Go(func() {
						_, err := c.Enqueue(ctx, SendEmail{}, client.Queue(queue))
						_, manyErr := c.EnqueueMany(ctx, []client.NewTask{{Args: SendEmail{}, Options: []client.Option{client.Queue(queue)}}})
						for _, err := range []error{err, manyErr} {
							if isOwn := team == queue; (err == nil) != isOwn || errors.Is(err, client.ErrDenied) == isOwn {
								t.Errorf("%s enqueued to %s, and got the error %v", team, queue, err)
							}
						}
					})
				}
			}
			calls.Wait()
		})
	}
}

func TestASharedWaitHasItsCallersToken(t *testing.T) {
	t.Parallel()
	addrs := []string{startWithTokens(t)}
	service := newClient(t, client.Config{Addrs: addrs, CallCredentials: contextCredentials{}})
	sales := newTeam(t, service, "sales")
	payroll := newTeam(t, service, "payroll")
	cancel := &rowlockv1.CancelTasksRequest{Ids: []string{payroll.task}}
	if _, err := rowlockv1.NewTaskServiceClient(service.Conn()).CancelTasks(t.Context(), cancel); err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]struct {
		config client.Config
		as     func(context.Context, string) context.Context
	}{
		"metadata":            {client.Config{}, withHeader},
		"credentials":         {client.Config{CallCredentials: contextCredentials{}}, withToken},
		"request credentials": {client.Config{CallCredentials: contextCredentials{onlyInRequests: true}}, withToken},
		"dial credentials":    {client.Config{DialOptions: []grpc.DialOption{grpc.WithPerRPCCredentials(contextCredentials{})}}, withToken},
		"interceptor":         {client.Config{DialOptions: []grpc.DialOption{grpc.WithUnaryInterceptor(addToken)}}, withToken},
	} {
		t.Run(name, func(t *testing.T) {
			test.config.Addrs = addrs
			c, err := client.New(test.config) // newClient would add DialOptions
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			var ended atomic.Int32
			for range 300 {
				go func() {
					c.Wait(test.as(t.Context(), sales.token), sales.task)
					ended.Add(1)
				}()
			}
			eventually.True(t, "the other waits have begun", func() bool { return client.WaitsInProgress(c) == 300 })

			if _, err := c.Wait(test.as(t.Context(), payroll.token), payroll.task); err != nil {
				t.Errorf("payroll's own task: %v", err)
			}
			_, err = c.Wait(test.as(t.Context(), sales.token), payroll.task)
			if !errors.Is(err, client.ErrDenied) && !errors.Is(err, client.ErrNotFound) {
				t.Errorf("sales waited for payroll's task, and got the error %v", err)
			}
			if n := ended.Load(); n > 0 {
				t.Errorf("%d waits ended before their task", n)
			}
		})
	}
}
