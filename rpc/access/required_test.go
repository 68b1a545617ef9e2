package access_test

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/gateway"
)

// TestRequiredFields removes each field that OpenAPI marks as required from a generated request, which the server must then refuse.
func TestRequiredFields(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var api struct {
			Definitions map[string]struct{ Required []string }
		}
		if err := json.Unmarshal(gateway.OpenAPI, &api); err != nil {
			t.Fatal(err)
		}
		c := start(t)
		g := generator{Rand: rand.New(rand.NewPCG(1, 0)), own: c.plant(c.root, "q", "label", "content")}
		g.foreign = g.own
		checked := map[protoreflect.FullName]bool{}
		methods(func(name string, m protoreflect.MethodDescriptor) {
			if m.IsStreamingClient() || m.IsStreamingServer() {
				return
			}
			base := empty(m)
			g.valid(base.ProtoReflect())
			for _, at := range paths(m.Input(), nil) {
				f, message := at.last(), string(at.last().Parent().Name())
				required := slices.Concat(api.Definitions[message].Required, api.Definitions[strings.TrimSuffix(message, "Request")+"Body"].Required)
				if len(at) > 2 || !slices.Contains(required, string(f.Name())) {
					continue
				}
				checked[f.FullName()] = true
				req := g.with(base, at, absent)
				if code, text := c.sendGRPC(c.root, name, m, req); code != codes.InvalidArgument && !strings.Contains(text, "is required") {
					t.Errorf("%s without %s: %s %s", name, f.FullName(), code, text)
				}
			}
		})
		for _, name := range []protoreflect.FullName{"EnqueueRequest.tasks", "NewTask.queue", "CompleteRequest.token", "WorkerInfo.queues"} {
			if !checked["rowlock.v1."+name] {
				t.Errorf("%s is not marked as required", name)
			}
		}
	})
}
