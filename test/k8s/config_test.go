package k8s

import (
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	"sigs.k8s.io/yaml"
)

// quotaJob returns the chart's Job for some values.
func quotaJob(t *testing.T, values string) *batchv1.Job {
	t.Helper()
	files, err := render(t, values)
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(files["quotas.yaml"], "\n---\n")
	var job batchv1.Job
	if err := yaml.UnmarshalStrict([]byte(text), &job); err != nil || job.Kind != "Job" {
		t.Fatalf("got %q and error %v, want a Job", text, err)
	}
	if wrong := restricted(job.Name, &job.Spec.Template); len(wrong) > 0 {
		t.Fatal(wrong)
	}
	return &job
}

// quotaServer is a real server to which the Job's command is applied.
type quotaServer struct {
	t             *testing.T
	program, addr string
}

func startQuotaServer(t *testing.T) *quotaServer {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &quotaServer{t, buildProgram(t), listener.Addr().String()}
	listener.Close()
	server := exec.CommandContext(t.Context(), s.program, "server", "--data-dir", t.TempDir(), "--bootstrap-expect=1",
		"--api-addr", s.addr, "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	return s
}

func (s *quotaServer) run(args ...string) string {
	s.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(s.t.Context(), s.program, append(args, "--addr", s.addr)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("rowlock %q: %v\n%s", args, err, &stderr)
	}
	return string(out)
}

// apply runs the Job, and checks its output and the resulting quotas.
func (s *quotaServer) apply(values, wantOutput string, want ...string) {
	s.t.Helper()
	args := slices.DeleteFunc(quotaJob(s.t, values).Spec.Template.Spec.Containers[0].Args, func(arg string) bool {
		return arg == "--addr=rowlock.rowlock.svc:7300"
	})
	if output := s.run(args...); output != wantOutput {
		s.t.Errorf("%s: got the output %q, want %q", values, output, wantOutput)
	}
	var quotas []struct {
		Pattern string
		Limits  map[string]json.RawMessage
	}
	if err := json.Unmarshal([]byte(s.run("quota", "list", "-o", "json")), &quotas); err != nil {
		s.t.Fatal(err)
	}
	var got []string
	for _, q := range quotas {
		got = append(got, q.Pattern+" "+strings.Join(strings.Fields(fmt.Sprintf("%s", q.Limits)), ""))
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s:\ngot  %q\nwant %q", values, got, want)
	}
}

func TestChartQuotas(t *testing.T) {
	t.Parallel()
	const (
		both = `quotas: [{pattern: "billing.*", maxMemory: 256Mi, maxPayloads: 10000000000, maxHistory: 1GB, maxQueues: 100, maxSchedules: 50,
  maxRate: 500/m, maxRateBurst: 20}, {pattern: mail, maxRate: 5/s}]`
		billing = `billing.* map[history_bytes:1000000000memory_bytes:268435456payload_bytes:10000000000queues:100` +
			`rate:{"tasks":500,"per_seconds":60,"burst":20}schedules:50]`
		mail   = `mail map[rate:{"tasks":5,"per_seconds":1}]`
		manual = "manual map[queues:1]"
		other  = "other map[queues:2]"
	)
	s := startQuotaServer(t)
	s.apply(both, "billing.*: set\nmail: set\n", billing, mail) // waits for the server
	s.run("quota", "set", "manual", "--max-queues=1")
	s.run("kubernetes", "quotas", `[{"pattern": "other", "maxQueues": 2}]`, "--managed-by=helm/other/rowlock")
	s.apply(both, "", billing, mail, manual, other)

	s.run("quota", "set", "mail", "--max-queues=7")
	s.apply(both, "mail: set\n", billing, mail, manual, other)

	s.run("quota", "set", "mail", "--max-queues=7") // the chart still manages it
	s.apply(`quotas: [{pattern: "billing.*", maxQueues: 3}]`, "billing.*: set\nmail: deleted\n", "billing.* map[queues:3]", manual, other)
	s.apply("quotas: []", "billing.*: deleted\n", manual, other)
}

func TestChartQuotaValues(t *testing.T) {
	t.Parallel()
	if files, err := render(t, ""); err != nil || files["quotas.yaml"] != "" {
		t.Errorf("without quotas, got %q and error %v, want no Job", files["quotas.yaml"], err)
	}
	for values, want := range map[string]int{"quotas: []": 1, "{quotas: [], insecure: true}": 0} {
		if got := len(quotaJob(t, values).Spec.Template.Spec.Volumes); got != want {
			t.Errorf("%s: got %d volumes with credentials, want %d", values, got, want)
		}
	}
	for _, quotas := range []string{
		"{pattern: a}", "{maxQueues: 1, maxSchedules: 1}", "{pattern: a b, maxQueues: 1}", "{pattern: a, memory: 1Gi}",
		"{pattern: a, maxMemory: 1G}", "{pattern: a, maxQueues: -1}", "{pattern: a, maxRate: fast}", "{pattern: a, maxRateBurst: 1}",
		"{pattern: a, maxQueues: 1}, {pattern: a, maxQueues: 2}",
	} {
		if _, err := render(t, "quotas: ["+quotas+"]"); err == nil {
			t.Errorf("%s: got no error", quotas)
		}
	}
}
