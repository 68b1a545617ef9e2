package rpc

import (
	"errors"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/externalscaler"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestScaler queries a follower as KEDA does, with the token in the trigger's metadata and no headers.
func TestScaler(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2)
		lead, follower := group[0], group[1]
		admin := rpctest.WithToken(lead.Ctx(), root)
		secret := func(name, role, queues string) string {
			made, err := pb.NewAccessServiceClient(lead.Conn).CreateToken(admin, &pb.CreateTokenRequest{
				Name: name, Grants: []*pb.Grant{{Role: role, Queues: []string{queues}}},
			})
			lead.Check(err)
			return made.GetSecret()
		}
		worker, foreign, producer := secret("worker", "worker", "mail.*"), secret("foreign", "worker", "other"), secret("producer", "producer", "mail.*")
		scaler := externalscaler.NewExternalScalerClient(follower.Conn)
		trigger := func(more ...string) *externalscaler.ScaledObjectRef {
			m := map[string]string{"scalerAddress": "rowlock:7300", "queues": "mail.*", "tokenFromEnv": worker}
			for i := 0; i < len(more); i += 2 {
				m[more[i]] = more[i+1]
			}
			return &externalscaler.ScaledObjectRef{Name: "workers", ScalerMetadata: m}
		}
		tasks := func(ref *externalscaler.ScaledObjectRef) float64 {
			t.Helper()
			out, err := scaler.GetMetrics(follower.Ctx(), &externalscaler.GetMetricsRequest{ScaledObjectRef: ref, MetricName: "tasks"})
			lead.Check(err)
			return out.GetMetricValues()[0].GetMetricValueFloat()
		}
		live, err := scaler.StreamIsActive(follower.Ctx(), trigger())
		lead.Check(err)
		told := func(want bool) {
			t.Helper()
			if out, err := live.Recv(); err != nil || out.GetResult() != want {
				t.Fatalf("got %v, %v, want %v", out, err, want)
			}
		}
		told(false)
		for queue, n := range map[string]int{"mail.a": 3, "mail.b": 4, "other": 5} {
			lead.Must(lead.Tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: rpctest.Some(n, queue)}))
		}
		told(true)
		follower.Until("the follower has the tasks", func() bool { return tasks(trigger()) == 7 })
		if n := tasks(trigger("queues", "mail.a=2, mail.a")); n != 3 {
			t.Errorf("%g tasks of one queue, want 3", n)
		}
		if n := tasks(trigger("pool", "gpu")); n != 7 {
			t.Errorf("%g tasks for a pool, want 7: they require none", n)
		}
		spec, err := scaler.GetMetricSpec(follower.Ctx(), trigger("tasksPerWorker", "2.5"))
		if err != nil || spec.GetMetricSpecs()[0].GetTargetSizeFloat() != 2.5 || spec.GetMetricSpecs()[0].GetTargetSize() != 3 {
			t.Errorf("the target is %v, %v", spec, err)
		}

		for name, c := range map[string]struct {
			ref  *externalscaler.ScaledObjectRef
			code codes.Code
			says string
		}{
			"no token":               {trigger("tokenFromEnv", ""), codes.Unauthenticated, "requires a token"},
			"a foreign token":        {trigger("tokenFromEnv", foreign), codes.PermissionDenied, "foreign may not"},
			"a producer's token":     {trigger("tokenFromEnv", producer, "queues", "other"), codes.PermissionDenied, "producer may not"},
			"a part that is foreign": {trigger("queues", "mail.a,other"), codes.PermissionDenied, "other"},
			"no queues":              {trigger("queues", " "), codes.InvalidArgument, "has no queues"},
			"no number":              {trigger("tasksPerWorker", "many"), codes.InvalidArgument, "tasksPerWorker"},
			"bad labels":             {trigger("labels", "gpu"), codes.InvalidArgument, "labels"},
		} {
			if _, err := scaler.IsActive(follower.Ctx(), c.ref); status.Code(err) != c.code || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v, want %s with %q", name, err, c.code, c.says)
			}
		}

		follower.Stop()
		if out, err := live.Recv(); !errors.Is(err, io.EOF) { // after an error, KEDA would wait longer each time
			t.Errorf("got %v, %v from a stopping member, want io.EOF", out, err)
		}
	})
}
