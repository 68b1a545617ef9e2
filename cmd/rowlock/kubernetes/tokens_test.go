package kubernetes

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/kubeapi"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// cluster is a server with access control, and the Secrets of its namespace.
type cluster struct {
	*memory
	t               *testing.T
	addr, bootstrap string
	stop            func()
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	token, _ := access.NewToken()
	ready := make(chan struct{})
	s, err := server.New(t.Context(), server.Config{
		Node: raftfsm.Config{DataDir: t.TempDir(), NodeID: "n1", RaftAddr: anyPort},
		API: rpc.Config{
			APIAddr: anyPort, HTTPAddr: anyPort, Bootstrap: access.Bootstrap{Token: token, Hashes: []access.Hash{access.HashOf(token)}},
		},
		Membership: server.MembershipConfig{BootstrapExpect: 1},
		OnReady: func(ctx context.Context, _ *server.Server, _ client.Config) error {
			close(ready)
			<-ctx.Done()
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- s.Run(ctx) }()
	select {
	case <-ready:
	case err := <-stopped:
		t.Fatal(err)
	}
	c := &cluster{memory: &memory{secrets: map[string]kubeapi.Secret{}, limit: 100}, t: t, addr: s.APIAddr(), bootstrap: token}
	c.stop = sync.OnceFunc(func() {
		cancel()
		<-stopped
	})
	t.Cleanup(c.stop)
	return c
}

// errWaiting is the result of a command that began to wait for the cluster.
var errWaiting = errors.New("the command is waiting for the cluster")

type interrupter context.CancelCauseFunc

func (cancel interrupter) Write(b []byte) (int, error) {
	if strings.HasPrefix(string(b), "Waiting for the cluster") {
		cancel(errWaiting)
	}
	return len(b), nil
}

// tokens runs the command with a token.
func (c *cluster) tokens(token string, args ...string) error {
	ctx, cancel := context.WithCancelCause(c.t.Context())
	defer cancel(nil)
	p := &cli.Program{Stdout: io.Discard, Stderr: interrupter(cancel), Env: []string{"ROWLOCK_TOKEN=" + token}, Now: time.Now}
	cmd := tokensCommand(p, func(*cli.Program, string) (*generator, error) {
		return &generator{store: c.memory, out: io.Discard}, nil
	})
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(append(args, "--addr", c.addr))
	if err := cmd.ExecuteContext(ctx); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

// workerToken runs the command for the Secret "w", and returns its token.
func (c *cluster) workerToken() string {
	c.t.Helper()
	if err := c.tokens(c.bootstrap, "w=worker"); err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimSpace(string(c.secrets["w"].Data[cli.CredentialToken]))
}

func (c *cluster) accepts(token string) bool {
	c.t.Helper()
	credentials := client.Token(func() (string, error) { return token, nil }, true)
	cl, err := client.New(client.Config{Addrs: []string{c.addr}, CallCredentials: credentials})
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	worker := &rowlockv1.WorkerInfo{WorkerId: "w", Queues: []*rowlockv1.QueueWeight{{Queue: "q"}}}
	_, err = rowlockv1.NewWorkerServiceClient(cl.Conn()).OpenSession(c.t.Context(), &rowlockv1.OpenSessionRequest{Worker: worker})
	return err == nil
}

func TestTokensAreCreatedKeptAndRotated(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	first := c.workerToken()
	if again := c.workerToken(); !c.accepts(first) || again != first || c.writes != 1 {
		t.Fatalf("the first token is invalid or was replaced: %d writes", c.writes)
	}

	delete(c.secrets, "w")
	rotated := c.workerToken()
	if rotated == first || !c.accepts(rotated) || !c.accepts(first) {
		t.Error("after a rotation, both the new and the old token must be valid")
	}

	unknown, _ := access.NewToken()
	c.secrets["w"].Data[cli.CredentialToken] = []byte(unknown)
	if replaced := c.workerToken(); !c.accepts(replaced) || c.accepts(unknown) {
		t.Error("an unknown token must be replaced, not registered")
	}

	c.secrets["w"].Data[cli.CredentialToken] = []byte(unknown)
	delete(c.secrets["w"].Metadata.Labels, generatedLabel)
	if c.workerToken() != unknown {
		t.Error("a Secret that was not generated has changed")
	}
}

func TestTokensWaitOnlyForAnUnavailableCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	unknown, _ := access.NewToken()
	for name, token := range map[string]string{"no token": "", "an unknown token": unknown, "a worker's token": c.workerToken()} {
		err := c.tokens(token, "v=viewer")
		if err == nil {
			t.Fatalf("%s is accepted", name)
		}
		code, text := cli.Explain(t.Context(), err)
		if code != cli.ExitRefused || !strings.Contains(text, "rejected this command's credentials") {
			t.Errorf("%s: exit code %d: %s", name, code, text)
		}
	}
	c.stop()
	if err := c.tokens(c.bootstrap, "v=viewer"); !errors.Is(err, errWaiting) {
		t.Errorf("without a server: %v", err)
	}
}

func TestTokenWithAnotherRoleIsNotRotated(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	if err := c.tokens(c.bootstrap, "w=admin"); err != nil {
		t.Fatal(err)
	}
	delete(c.secrets, "w")
	err := c.tokens(c.bootstrap, "w=worker")
	if _, written := c.secrets["w"]; written || err == nil || !strings.Contains(err.Error(), "the role admin, not worker") {
		t.Errorf("got Secret written = %t and error %v, want no Secret and an error that names both roles", written, err)
	}
}
