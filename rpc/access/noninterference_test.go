package access_test

import (
	"encoding/base64"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/externalscaler"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

var seed = flag.Uint64("access.seed", 1, "seed of TestNonInterference")

// The markers are planted in the mail team's resources and appear in no request of the billing team.
const (
	metadataMarker = "MailMetadataMarker"
	contentMarker  = "MailContentsMarker"
)

// reveals reports whether a text contains a marker, plainly or in base64 as in bytes fields and cursors.
func reveals(text, marker string) bool {
	for shift := range 3 {
		if strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(marker[shift:shift+15]))) {
			return true
		}
	}
	return strings.Contains(text, marker)
}

// ignoredIfForeign lists the fields in which another team's ID matches nothing, or fails only its own item. In any other field it fails the
// request.
var ignoredIfForeign = []protoreflect.FullName{
	"rowlock.v1.ListTasksRequest.batch_id", "rowlock.v1.HeldLease.task_id", "rowlock.v1.LeaseProgress.task_id", "rowlock.v1.LeaseStep.task_id",
	"rowlock.v1.Outcome.task_id", "rowlock.v1.OutputChunk.task_id", "rowlock.v1.BatchMember.task_id", "rowlock.v1.ReadJournalRequest.task_id",
	"rowlock.v1.WriteJournalRequest.writes", "rowlock.v1.WriteStreamRequest.writes", "rowlock.v1.PollTasksRequest.waits",
	"rowlock.v1.SearchTasksRequest.ids",
	// The server ignores the health of a schedule that is put.
	"rowlock.v1.ScheduleHealth.task_id", "rowlock.v1.ScheduleRun.task_id", "rowlock.v1.ScheduleRun.batch_id",
	"rowlock.v1.ScheduleRun.workflow_id",
}

// interference sends the billing team's requests and checks their effect on the mail team.
type interference struct {
	*cluster
	generator
	billing, viewer string // tokens; the second also has the viewer role on the mail team's queues
	before, planted string // the states of the mail and billing teams after planting
	checked         uint64 // the last entry that had been applied when the mail team's state was compared
	requests        int
}

// TestNonInterference generates requests for every method and HTTP route with one team's token. After each request, the other team's
// state must be unchanged and its markers must not be in the response.
func TestNonInterference(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t, withMetrics, func(config *rpc.Config) { config.Pprof = true })
		mail := c.grant("mail", "operator:mail.*", "worker:mail.*")
		for _, pattern := range []string{"billing.*", "mail." + metadataMarker + "*"} {
			c.do(c.root, "SetQuota", `{"pattern":%q, "limits":{"queues":10000}}`, pattern)
		}
		foreign := c.plant(mail, "mail.out", metadataMarker, contentMarker)
		unnamed := c.plant(mail, "mail."+metadataMarker, metadataMarker, contentMarker) // not even its names may appear
		for _, kind := range []string{"task", "batch", "workflow", "operation", "session"} {
			foreign[kind] = append(foreign[kind], unnamed[kind][0])
		}
		foreign["worker"] = append(foreign["worker"], foreign["session"]...)
		x := &interference{
			cluster: c, generator: generator{Rand: rand.New(rand.NewPCG(*seed, 0)), foreign: foreign}, before: c.state("mail.*", foreign),
			billing: c.grant("billing", "operator:billing.*", "worker:billing.*"),
			viewer:  c.grant("viewer", "operator:billing.*", "worker:billing.*", "viewer:mail.*"),
		}
		all, routes, endpoints := map[string]protoreflect.MethodDescriptor{}, c.routes(), 0
		methods(func(name string, m protoreflect.MethodDescriptor) { all[name] = m })
		for _, name := range slices.Sorted(maps.Keys(all)) {
			m, rule := all[name], access.Rules()[name]
			confined := slices.Contains([]string{"named", "listed", "served"}, rule.Scope)
			for _, via := range c.transports(name, m, routes) {
				endpoints++
				if x.own == nil || confined && !x.intact() {
					x.replant(endpoints)
				}
				x.exercise(via, m, rule, confined)
			}
			delete(routes, string(m.Parent().Name()+"_"+m.Name()))
		}
		if len(routes) > 0 {
			t.Errorf("routes without a method: %v", routes)
		}
		x.otherEndpoints()
		x.linkedTasks(mail, all)
		t.Logf("seed %d: %d requests to %d methods and %d routes", *seed, x.requests, len(all), endpoints-len(all))
	})
}

// replant gives the billing team new resources.
func (x *interference) replant(n int) {
	x.own = x.plant(x.billing, "billing."+strconv.Itoa(n), "own", "own")
	x.planted = x.state(x.own["queue"][0], x.own)
}

func (x *interference) intact() bool { return x.state(x.own["queue"][0], x.own) == x.planted }

func (x *interference) exercise(via transport, m protoreflect.MethodDescriptor, rule access.MethodRule, confined bool) {
	base, fields := empty(m), paths(m.Input(), nil)
	x.valid(base.ProtoReflect())
	rounds := 60
	if !suite.Long() {
		rounds = 6
	}
	if confined {
		x.nameForeign(via, base, fields, rule)
		// Without this check, a server that denies everything would pass. The planted queue is in use and the operation has ended.
		code, text := x.send(via, x.billing, base)
		if code != codes.OK && (code == codes.PermissionDenied || m.Name() != "DeleteQueue" && m.Name() != "AbortOperation") {
			x.t.Errorf("%s %s failed on the team's own resources: %s", via.name, toJSON(base), text)
		}
	}
	for _, at := range fields {
		if len(at) <= 2 && base.ProtoReflect().Has(at[0]) && (len(at) == 1 || kindOf(at.last()) != "") {
			x.send(via, x.billing, x.with(base, at, absent))
		}
	}
	for _, token := range []string{x.billing, x.viewer} {
		x.send(via, token, empty(m))
		for range rounds {
			x.send(via, token, x.mutate(pick(&x.generator, base, base, empty(m)), fields))
		}
	}
}

// nameForeign puts the other team's resources, in several spellings, into each field that seems to take them.
func (x *interference) nameForeign(via transport, base proto.Message, fields []path, rule access.MethodRule) {
	for _, at := range fields {
		names := x.foreign[kindOf(at.last())]
		if !suite.Long() && len(fields) > 60 {
			names = names[:min(len(names), 1)]
		}
		for _, name := range names {
			req := x.with(base, at, name)
			for _, token := range []string{x.billing, x.viewer} {
				allowed := token == x.viewer && rule.Action == access.Observe ||
					slices.Contains(ignoredIfForeign, at.last().FullName()) || slices.Contains(ignoredIfForeign, at[0].FullName())
				if code, text := x.send(via, token, req); !allowed && code != codes.PermissionDenied && code != codes.InvalidArgument {
					x.t.Errorf("%s %s was not denied: %s", via.name, toJSON(req), text)
				}
			}
			others := spellings(name)
			if !suite.Long() && kindOf(at.last()) != "worker" {
				others = []string{pick(&x.generator, others[:3]...)}
			}
			for _, other := range others {
				if at.last().Kind() == protoreflect.StringKind {
					x.send(via, x.billing, x.with(base, at, other))
				}
			}
		}
	}
}

func (x *interference) send(via transport, token string, req proto.Message) (codes.Code, string) {
	if wait := req.ProtoReflect().Descriptor().Fields().ByName("wait_seconds"); wait != nil {
		req.ProtoReflect().Set(wait, protoreflect.ValueOf(0.001))
	}
	code, text := via.send(token, req)
	x.check(via.name+" "+toJSON(req), token, code, text)
	return code, text
}

func (x *interference) check(request, token string, code codes.Code, text string) {
	x.requests++
	after := x.before
	if applied := x.node.Status().AppliedIndex; applied != x.checked { // only an entry changes the state
		after, x.checked = x.state("mail.*", x.foreign), applied
	}
	switch {
	case after != x.before:
		i := 0
		for after[i] == x.before[i] {
			i++
		}
		i = max(i-100, 0)
		x.t.Fatalf("seed %d: %s changed the other team's state\nfrom %.300s\nto   %.300s", *seed, request, x.before[i:], after[i:])
	case reveals(text, contentMarker), token != x.viewer && reveals(text, metadataMarker):
		x.t.Fatalf("seed %d: %s revealed a marker: %.2000s", *seed, request, text)
	case code == codes.Internal, code == codes.Unknown, code == codes.Unauthenticated:
		x.t.Fatalf("seed %d: %s: %s", *seed, request, text)
	}
}

// otherEndpoints covers the endpoints that are not in the public API's descriptors.
func (x *interference) otherEndpoints() {
	for _, request := range []string{
		"GET /metrics ", "GET /debug/pprof/heap ", "GET /healthz ", "GET /readyz ", "GET /v1/events?after=oldest ",
		`POST /v1/live {"calls": [{"path": "queues"}, {"path": "tasks"}, {"path": "batches"}]}`,
	} {
		parts := strings.SplitN(request, " ", 3)
		x.sendHTTP(x.root, parts[0], parts[1], parts[2], true) // its response must not be reused
		code, text := x.sendHTTP(x.billing, parts[0], parts[1], parts[2], true)
		x.check(request, x.billing, code, text)
		if parts[0] == http.MethodPost && code != codes.OK {
			x.t.Errorf("%s: %s", request, text)
		}
	}
	trigger := &externalscaler.ScaledObjectRef{ScalerMetadata: map[string]string{"queues": "billing.x, mail.out"}}
	for service, want := range map[protoreflect.ServiceDescriptor]codes.Code{
		trigger.ProtoReflect().Descriptor().ParentFile().Services().Get(0):   codes.PermissionDenied,
		pb.File_rpc_rowlockv1_cluster_proto.Services().ByName("PeerService"): codes.Unimplemented,
	} {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			name, req := fmt.Sprintf("/%s/%s", service.FullName(), m.Name()), empty(m)
			switch r := req.(type) {
			case *externalscaler.ScaledObjectRef:
				req = trigger
			case *externalscaler.GetMetricsRequest:
				r.ScaledObjectRef = trigger
			}
			if code, text := x.sendGRPC(x.billing, name, m, req); code != want {
				x.t.Errorf("%s: %s %s, want %s", name, code, text, want)
			}
		}
	}
}
