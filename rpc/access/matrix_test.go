package access_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	_ "net/http/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// simulate runs a parallel test in fake time.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

// cluster is a single member that requires tokens.
type cluster struct {
	t    *testing.T
	node *raftfsm.Node
	api  *rpc.Server
	conn *grpc.ClientConn
	http *http.Client
	root string // the bootstrap token
}

func start(t *testing.T, options ...func(*rpc.Config)) *cluster {
	t.Helper()
	c := &cluster{t: t}
	c.root, _ = access.NewToken()
	log, host := slog.New(slog.DiscardHandler), memnet.New(0).Host()
	c.node = must[*raftfsm.Node](t)(raftfsm.Open(raftfsm.Config{
		DataDir: t.TempDir(), NodeID: "n1", Bootstrap: true, Logger: log, MinFree: 1, SessionTTL: time.Hour, Network: host,
	}))
	config := rpc.Config{
		Node: c.node, Logger: log, Network: host,
		Bootstrap: access.Bootstrap{Hashes: []access.Hash{access.HashOf(c.root)}, Token: c.root},
	}
	for _, o := range options {
		o(&config)
	}
	c.api = must[*rpc.Server](t)(rpc.New(config))
	rpctest.Run(t, c.node, c.api)
	c.conn, c.http = rpctest.GRPC(t, host, c.api.APIAddr()), rpctest.HTTP(t, host)
	rpctest.Until(t, rpctest.Timeout, "the cluster is ready", func() bool { st := c.node.Status(); return st.Serving && st.FeatureLevel == st.SupportedLevel })
	return c
}

// as returns a request context with the given token, or without one if token is empty.
func (c *cluster) as(token string) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), rpctest.Timeout)
	c.t.Cleanup(cancel)
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}

// token creates a token with a role on the given queues.
func (c *cluster) token(name string, role access.Role, queues ...string) string {
	c.t.Helper()
	response, err := pb.NewAccessServiceClient(c.conn).CreateToken(c.as(c.root), &pb.CreateTokenRequest{
		Name: name, Grants: []*pb.Grant{{Role: string(role), Queues: queues}},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return response.GetSecret()
}

// must returns a function that fails the test if its error argument is not nil.
func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// call sends a request to any method, and returns the error of its first response.
func (c *cluster) call(ctx context.Context, method string, m protoreflect.MethodDescriptor, req proto.Message) error {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	if err != nil {
		c.t.Fatal(err)
	}
	reply := kind.New().Interface()
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		return c.conn.Invoke(ctx, method, req, reply)
	}
	stream, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(req) // RecvMsg returns the error
	if !m.IsStreamingClient() {
		_ = stream.CloseSend()
	}
	return stream.RecvMsg(reply)
}

// methods calls fn for each method that clients can call.
func methods(fn func(name string, m protoreflect.MethodDescriptor)) {
	protoregistry.GlobalFiles.RangeFilesByPackage("rowlock.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			if service.Name() == "PeerService" {
				continue
			}
			for k := range service.Methods().Len() {
				m := service.Methods().Get(k)
				fn("/"+string(service.FullName())+"/"+string(m.Name()), m)
			}
		}
		return true
	})
}

func empty(m protoreflect.MethodDescriptor) proto.Message {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
	if err != nil {
		panic(err)
	}
	return kind.New().Interface()
}

// TestEveryMethodChecksRoles checks which roles each method admits. TestNonInterference covers queues.
func TestEveryMethodChecksRoles(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		whole, part := map[access.Role]string{}, map[access.Role]string{}
		for _, role := range access.Roles {
			whole[role] = c.token("all-"+string(role), role)
			if role != access.Admin {
				part[role] = c.token("mine-"+string(role), role, "mine.*")
			}
		}
		revoked := c.token("revoked", access.Admin)
		if _, err := pb.NewAccessServiceClient(c.conn).RevokeToken(c.as(c.root), &pb.RevokeTokenRequest{Name: "revoked"}); err != nil {
			t.Fatal(err)
		}
		rules := access.Rules()
		calls := 0
		methods(func(name string, m protoreflect.MethodDescriptor) {
			rule, ok := rules[name]
			if !ok {
				t.Errorf("%s has no rule and cannot be called: add one to rules.go", name)
				return
			}
			expect := func(who, token string, req proto.Message, want codes.Code) {
				t.Helper()
				calls++
				if got := status.Code(c.call(c.as(token), name, m, req)); got != want {
					t.Errorf("%s %s by %s: %s, want %s", name, req, who, got, want)
				}
			}
			for who, token := range map[string]string{"nobody": "", "one whose token was revoked": revoked, "one who makes up a token": whole[access.Admin] + "a"} {
				expect(who, token, empty(m), codes.Unauthenticated)
			}
			for _, role := range access.Roles {
				if !role.May(rule.Action) && rule.Scope != "membership" && rule.Scope != "served" {
					expect(string(role), whole[role], empty(m), codes.PermissionDenied)
				}
				if role != access.Admin && rule.Scope == "everywhere" {
					expect(string(role)+" of a part", part[role], empty(m), codes.PermissionDenied)
				}
			}
		})
		t.Logf("%d calls", calls)
	})
}

// TestEveryRouteRequiresAToken checks that all HTTP routes except the probes reject a request without a token.
func TestEveryRouteRequiresAToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t, func(config *rpc.Config) { config.Pprof = true })
		get := func(method, path, token string) int {
			t.Helper()
			req, err := http.NewRequestWithContext(c.as(""), method, "http://"+c.api.HTTPAddr()+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			if token != "" {
				req.Header.Set("Authorization", "bearer "+token)
			}
			response, err := c.http.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			return response.StatusCode
		}
		response, err := c.http.Get("http://" + c.api.HTTPAddr() + "/openapi.json")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		var api struct {
			Paths map[string]map[string]any `json:"paths"`
		}
		if err := json.NewDecoder(response.Body).Decode(&api); err != nil || len(api.Paths) < 50 {
			t.Fatalf("%d paths, %v", len(api.Paths), err)
		}
		for path, ways := range api.Paths {
			for method := range ways {
				at := strings.NewReplacer("{session_id}", "1", "{", "", "}", "").Replace(path)
				if code := get(strings.ToUpper(method), at, ""); code != http.StatusUnauthorized {
					t.Errorf("%s %s: %d", method, at, code)
				}
			}
		}
		for path, want := range map[string]int{"/healthz": 200, "/readyz": 200, "/v1/events": 401, "/debug/pprof/": 401, "/debug/pprof/heap": 401} {
			if code := get("GET", path, ""); code != want {
				t.Errorf("GET %s: %d, want %d", path, code, want)
			}
		}
		if code := get("POST", "/v1/live", ""); code != 401 {
			t.Errorf("POST /v1/live: %d, want 401", code)
		}
		reader := c.token("ada", access.Reader)
		for path, want := range map[string]int{"/v1/queues": 200, "/v1/tokens": 403, "/debug/pprof/": 403} {
			if code := get("GET", path, reader); code != want {
				t.Errorf("GET %s by a reader: %d, want %d", path, code, want)
			}
		}
		if code := get("GET", "/debug/pprof/", c.root); code != 200 {
			t.Errorf("GET /debug/pprof/ by an admin: %d, want 200", code)
		}
	})
}
