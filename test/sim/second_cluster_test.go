package sim_test

import (
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// firstServer runs a scenario on one server that has --bootstrap-expect 1 and, until *joins is set, no --join. Added members only join.
func firstServer(t *testing.T, joins *bool, script func(t *testing.T, c *sim.Cluster)) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 1, Configure: func(m *sim.Member, c *server.Config) {
		c.Membership.RaftReachable = true
		if m.Name != "n0" {
			c.Membership.BootstrapExpect = 0
		} else if !*joins {
			c.Membership.Join = nil
		}
	}}, script)
}

// growAndLoseFirstDisk adds two members, and restarts the first server with an empty disk.
func growAndLoseFirstDisk(t *testing.T, c *sim.Cluster) {
	t.Helper()
	c.Add().Start()
	c.Add().Start()
	c.AwaitVoters(3)
	c.Members[0].Wipe()
	time.Sleep(time.Minute) // fixed wait: in fake time, until the others' backoffs reach their maximum
	c.Members[0].Start()
}

// accepts reports whether a member accepts a task. A refusal must have the reason second_cluster.
func accepts(t *testing.T, p *sim.Program, m *sim.Member) bool {
	t.Helper()
	response, err := p.HTTP.Post(m.URL+"/v1/tasks", "application/json", strings.NewReader(`{"tasks": [{"queue": "q"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode != 200 && (response.StatusCode != 503 || !strings.Contains(string(body), `"second_cluster"`)) {
		t.Fatalf("got %s: %s", response.Status, body)
	}
	return response.StatusCode == 200
}

// dialRaft sends text to a member's Raft port, and waits until the member closes the connection.
func dialRaft(t *testing.T, p *sim.Program, m *sim.Member, text string) {
	t.Helper()
	conn, err := p.Dial(t.Context(), m.Status().Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, text)
	io.Copy(io.Discard, conn)
}

const foreignPreface = "ROWLOCK1\x05other"

func TestFirstServerThatLostItsDiskAcknowledgesNothing(t *testing.T) {
	joins := false
	firstServer(t, &joins, func(t *testing.T, c *sim.Cluster) {
		growAndLoseFirstDisk(t, c)
		first, p := c.Members[0], c.Program("producer")
		if err := first.AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		for range 30 {
			if accepts(t, p, first) {
				t.Fatal("the second cluster accepted a task")
			}
			time.Sleep(time.Second)
		}
		id := enqueue(t, p) // the client knows all three addresses
		if got := bodyOf(t.Context(), p, c.Members[1].URL+"/v1/tasks/"+id); !strings.Contains(got, `"pending"`) {
			t.Errorf("the original cluster says %s", got)
		}
		for path, want := range map[string]string{"/readyz": "this server has bootstrapped", "/healthz": "ok"} {
			if got := bodyOf(t.Context(), p, first.URL+path); !strings.HasPrefix(got, want) {
				t.Errorf("%s says %q, want %q", path, got, want)
			}
		}
		for _, advice := range []string{"start it with --join", "stop it before", "restore a backup", "other API, HTTP and Raft addresses"} {
			if !strings.Contains(c.Log(), advice) || !strings.Contains(first.Status().Degraded, advice) {
				t.Errorf("the log or the status lacks %q: %q", advice, first.Status().Degraded)
			}
		}
		if n := len(regexp.MustCompile(`WARN.*rejected a member connection`).FindAllString(c.Log(), -1)); n < 1 || n > 10 {
			t.Errorf("%d warnings about rejected connections, want a few", n)
		}

		joins = true
		first.Wipe()
		first.Start()
		c.Await("the first server to rejoin", func() bool { return len(first.Status().Members) == 3 })
		c.AwaitVoters(3)
		if !accepts(t, p, first) {
			t.Error("it refuses tasks after it has rejoined")
		}
	})
}

func TestSurvivorOfALostClusterDoesNotStopANewServerForGood(t *testing.T) {
	firstServer(t, new(false), func(t *testing.T, c *sim.Cluster) {
		growAndLoseFirstDisk(t, c)
		first, survivor, p := c.Members[0], c.Members[1], c.Program("producer")
		c.Members[2].Wipe()
		check := func(when string, want bool) {
			t.Helper()
			time.Sleep(15 * time.Second)
			if got := accepts(t, p, first); got != want {
				t.Fatalf("%s: accepts tasks: %t, want %t", when, got, want)
			}
		}
		check("while the survivor dials", false)
		survivor.Kill()
		check("after the survivor was stopped", true)
		survivor.Start()
		check("after the survivor has returned", false)
		first.Kill()
		first.Start()
		check("after a restart", false)
		survivor.Kill()
		check("after the restart and the last dial", true)
		first.Kill()
		first.Start()
		survivor.Start()
		check("after a restart while it served", true)
	})
}

func TestGuardedServerRestartsGuarded(t *testing.T) {
	joins := false
	firstServer(t, &joins, func(t *testing.T, c *sim.Cluster) {
		growAndLoseFirstDisk(t, c)
		first := c.Members[0]
		check := func(when string, want bool) {
			t.Helper()
			if err := first.AwaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := accepts(t, c.Program("producer"), first); got != want {
				t.Fatalf("%s: accepts tasks: %t, want %t", when, got, want)
			}
		}
		check("at first", false)
		joins = true
		first.Kill()
		first.Start()
		check("after a crash, with --join", false)
		if err := first.Stop(); err != nil {
			t.Fatal(err)
		}
		heal := c.Isolate(first)
		first.Start()
		check("after a restart, before any dial", false)
		time.Sleep(5 * time.Second) // fixed wait: in fake time
		check("after 5 s without a dial", true)
		heal()
		time.Sleep(15 * time.Second) // fixed wait: in fake time
		check("when the dials resume", false)
	})
}

func TestAddressOfARemovedMemberCanBeReused(t *testing.T) {
	joins := false
	firstServer(t, &joins, func(t *testing.T, c *sim.Cluster) {
		c.Add().Start()
		c.Add().Start()
		c.AwaitVoters(3)
		first, p := c.Members[0], c.Program("operator")
		first.Wipe()
		time.Sleep(10 * time.Second) // fixed wait: in fake time, until every member has failed to reach it
		if _, err := rowlockv1.NewClusterServiceClient(p.Conn()).RemoveMember(t.Context(), &rowlockv1.RemoveMemberRequest{Id: first.Name}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // fixed wait: in fake time, for the dials of the last polls
		before := len(c.Log())
		first.Start()
		time.Sleep(20 * time.Second) // fixed wait: in fake time
		if strings.Contains(c.Log()[before:], "rejected a member connection") || !accepts(t, p, first) {
			t.Error("the cluster still dials the address")
		}

		joins = true
		first.Wipe()
		first.Start()
		c.AwaitVoters(3)
	})
}

func TestStrangersDoNotStopANewServer(t *testing.T) {
	firstServer(t, new(false), func(t *testing.T, c *sim.Cluster) {
		first, p := c.Members[0], c.Program("stranger")
		check := func(who, text string, every time.Duration) {
			t.Helper()
			for range 3 {
				time.Sleep(every)
				if dialRaft(t, p, first, text); !accepts(t, p, first) {
					t.Fatalf("%s stopped the server", who)
				}
			}
		}
		check("a port check", "", time.Second)
		check("a browser", "GET / HTTP/1.1\r\n\r\n", time.Second)
		check("a server without a cluster", "ROWLOCK1\x00", time.Second)
		check("an occasional dial from another cluster", foreignPreface, 10*time.Second)
		c.Add().Start()
		c.Add().Start()
		c.AwaitVoters(3)
		check("a stale member that dials a grown cluster", foreignPreface, time.Second)
	})
}

func TestSecondClusterEndsOpenStreamsAndTakesNoMembers(t *testing.T) {
	firstServer(t, new(false), func(t *testing.T, c *sim.Cluster) {
		first, p := c.Members[0], c.Program("worker")
		stream, err := rowlockv1.NewWorkerServiceClient(p.Conn()).Work(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		stream.Send(&rowlockv1.WorkRequest{Hello: &rowlockv1.Hello{
			Worker: &rowlockv1.WorkerInfo{WorkerId: "w", Queues: []*rowlockv1.QueueWeight{{Queue: client.DefaultQueue}}},
		}})
		if _, err := stream.Recv(); err != nil {
			t.Fatal(err)
		}
		dialRaft(t, p, first, foreignPreface)
		dialRaft(t, p, first, foreignPreface)
		c.Add().Start()
		for range 10 {
			dialRaft(t, p, first, foreignPreface)
			time.Sleep(time.Second)
		}
		stream.Send(&rowlockv1.WorkRequest{})
		for err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "another cluster") {
			t.Errorf("the stream ended with %v", err)
		}
		if n := len(first.Status().Members); n != 1 {
			t.Errorf("the second cluster has %d members", n)
		}
	})
}

// TestSecondClusterRefusesBeforeItAuthenticates uses a token that only the original cluster knows.
func TestSecondClusterRefusesBeforeItAuthenticates(t *testing.T) {
	t.Parallel()
	admin, file := strings.Repeat("0123456789", 5), filepath.Join(t.TempDir(), "token")
	os.WriteFile(file, []byte(admin), 0o600)
	bootstrap, err := access.ReadBootstrap(file)
	if err != nil {
		t.Fatal(err)
	}
	var token string
	sim.Run(t, sim.Config{
		Members: 1,
		Configure: func(m *sim.Member, c *server.Config) {
			c.API.Bootstrap, c.Membership.RaftReachable = bootstrap, true
			if m.Name == "n0" {
				c.Membership.Join = nil
			} else {
				c.Membership.BootstrapExpect = 0
			}
		},
		ConfigureClient: func(_ *sim.Program, c *client.Config) {
			if token != "" {
				c.CallCredentials = client.Token(func() (string, error) { return token, nil }, true)
			}
		},
	}, func(t *testing.T, c *sim.Cluster) {
		first, operator := c.Members[0], c.Program("operator")
		c.AwaitVoters(1)
		created, err := rowlockv1.NewAccessServiceClient(operator.Conn()).CreateToken(
			metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+admin),
			&rowlockv1.CreateTokenRequest{Name: "app", Grants: []*rowlockv1.Grant{{Role: "admin"}}})
		if err != nil {
			t.Fatal(err)
		}
		token = created.GetSecret()
		growAndLoseFirstDisk(t, c)
		if err := first.AwaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		p := c.Program("app")
		enqueue(t, p) // the client knows all three addresses

		for _, r := range []struct {
			method, path, token string
			want                int
		}{
			{"POST", "/v1/tasks", token, 503}, {"GET", "/v1/events", token, 503}, {"POST", "/v1/live", token, 503},
			{"GET", "/v1/whoami", token, 401}, {"GET", "/v1/whoami", admin, 200},
		} {
			request, _ := http.NewRequestWithContext(t.Context(), r.method, first.URL+r.path, nil)
			request.Header.Set("Authorization", "Bearer "+r.token)
			response, err := p.HTTP.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(response.Body)
			response.Body.Close()
			if response.StatusCode != r.want || r.want == 503 && !strings.Contains(string(body), `"second_cluster"`) {
				t.Errorf("%s: got %s, want %d: %s", r.path, response.Status, r.want, body)
			}
		}

		conn, err := grpc.NewClient("passthrough:///"+first.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(p.Dial))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token)
		stream, err := rowlockv1.NewWatchServiceClient(conn).Watch(ctx, &rowlockv1.WatchRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "another cluster") {
			t.Errorf("a stream: got %v, want a refusal", err)
		}
		_, err = rowlockv1.NewTaskServiceClient(conn).Enqueue(ctx, &rowlockv1.EnqueueRequest{})
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "another cluster") {
			t.Errorf("a unary request: got %v, want a refusal", err)
		}
		if _, err := rowlockv1.NewClusterServiceClient(conn).GetStatus(ctx, &rowlockv1.GetStatusRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("an exempt method: got %v, want Unauthenticated", err)
		}
	})
}

// restoreAlone restores a member's own state into its emptied directory, as a cluster of one, and starts it.
func restoreAlone(t *testing.T, m *sim.Member) {
	t.Helper()
	address := m.Status().Address
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	state, err := os.ReadFile(filepath.Join(m.Dir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	m.Wipe()

	restore := offline.Restore{
		Members: []offline.Member{{NodeID: m.Name, Address: address, Dir: m.Dir()}},
		Fetch:   func(to *os.File) error { _, err := to.Write(state); return err },
		Confirm: func(offline.Summary) error { return nil },
		Why:     "restored", Logger: slog.New(slog.DiscardHandler), Now: time.Now,
	}
	if _, err := restore.Run(); err != nil {
		t.Fatal(err)
	}
	m.Start()
}

func TestRestoredMemberOfAWorkingClusterAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 3}, func(t *testing.T, c *sim.Cluster) {
		c.AwaitVoters(3)
		restored, p := c.Members[0], c.Program("producer")
		enqueue(t, p)
		restoreAlone(t, restored)

		time.Sleep(15 * time.Second) // fixed wait: in fake time, for the leader's dials
		if accepts(t, p, restored) {
			t.Fatal("the restored server accepted a task beside its working cluster")
		}
		if got := restored.Status().Degraded; !strings.Contains(got, "needs no restore") {
			t.Errorf("the status says %q", got)
		}

		// A survivor without a quorum keeps dialing, but is no working cluster.
		c.Members[1].Kill()
		time.Sleep(15 * time.Second) // fixed wait: in fake time, until the survivor has stepped down
		if !accepts(t, p, restored) {
			t.Error("a survivor without a quorum stops the restored server")
		}
	})
}
