package k8s

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// applyJob returns the chart's Job for some values, and the cluster file that it applies.
func applyJob(t *testing.T, values string) (job *batchv1.Job, file string) {
	t.Helper()
	files, err := render(t, values)
	if err != nil {
		t.Fatal(err)
	}
	documents := strings.Split(files["apply.yaml"], "\n---\n")
	if len(documents) != 3 {
		t.Fatalf("got %q, want a ServiceAccount, a ConfigMap and a Job", documents)
	}
	var configMap corev1.ConfigMap
	if err := yaml.UnmarshalStrict([]byte(documents[1]), &configMap); err != nil {
		t.Fatal(err)
	}
	job = &batchv1.Job{}
	if err := yaml.UnmarshalStrict([]byte(documents[2]), job); err != nil {
		t.Fatal(err)
	}
	if wrong := restricted(job.Name, &job.Spec.Template); len(wrong) > 0 {
		t.Fatal(wrong)
	}
	return job, configMap.Data["config.json"]
}

// configServer is a real server to which the Job's command is applied.
type configServer struct {
	t             *testing.T
	program, addr string
}

func startConfigServer(t *testing.T) *configServer {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &configServer{t, buildProgram(t), listener.Addr().String()}
	listener.Close()
	server := exec.CommandContext(t.Context(), s.program, "server", "--data-dir", t.TempDir(), "--bootstrap-expect=1",
		"--api-addr", s.addr, "--http-addr=127.0.0.1:0", "--raft-addr=127.0.0.1:0")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	return s
}

func (s *configServer) run(args ...string) string {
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
func (s *configServer) apply(values, wantOutput string, want ...string) {
	s.t.Helper()
	job, text := applyJob(s.t, values)
	file := filepath.Join(s.t.TempDir(), "config.json")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	args := slices.DeleteFunc(job.Spec.Template.Spec.Containers[0].Args, func(arg string) bool {
		return arg == "--addr=rowlock.rowlock.svc:7300" || arg == "--file=/etc/rowlock/apply/config.json"
	})
	if output := s.run(append(args, "--file", file)...); output != wantOutput {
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

func TestChartConfig(t *testing.T) {
	t.Parallel()
	const (
		both = `config: {quotas: [{pattern: "billing.*", memory_bytes: 256Mi, payload_bytes: 10000000000, rate: 500/m}, {pattern: mail, queues: 5}],
  schedules: [{name: report, spec: {expression: "@yearly"}, task: {queue: mail, payload: {day: "{{nominal_date}}"}}}]}`
		billing = `billing.* map[memory_bytes:268435456payload_bytes:10000000000rate:{"tasks":500,"per_seconds":60}]`
		manual  = "manual map[queues:1]"
	)
	s := startConfigServer(t)
	s.apply(both, "+ quota billing.*\n+ quota mail\n+ schedule report\n", billing, "mail map[queues:5]") // waits for the server
	s.run("quota", "set", "manual", "--max-queues=1")
	s.run("quota", "set", "mail", "--max-queues=7")
	s.apply(both, "! quota mail  queues: 7, file 5  (changed outside the file; kept)\n", billing, "mail map[queues:7]", manual)
	s.apply("config: {}", "- quota billing.*\n- quota mail\n- schedule report\n", manual)
}

func TestChartConfigValues(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"", "quotas: []"} {
		if files, err := render(t, values); err != nil || files["apply.yaml"] != "" {
			t.Errorf("%q: got %q and error %v, want no Job", values, files["apply.yaml"], err)
		}
	}
	for values, want := range map[string]int{"config: {}": 2, "{config: {}, insecure: true}": 1} {
		if job, _ := applyJob(t, values); len(job.Spec.Template.Spec.Volumes) != want {
			t.Errorf("%s: got the volumes %v, want %d", values, job.Spec.Template.Spec.Volumes, want)
		}
	}

	empty, _ := applyJob(t, "config: {}")
	changed, _ := applyJob(t, "config: {queues: [{name: mail}]}")
	if empty.Name == changed.Name {
		t.Errorf("the Job keeps its name %s, so a change to the file would not run it again", empty.Name)
	}

	for values, want := range map[string]string{
		"quotas: [{pattern: a, maxQueues: 1}]": "replaced by 'config'", // as with --reuse-values
		"config: {owner: shop}":                "owner",
		"config: {quotas: [{queues: 1}]}":      "pattern",
	} {
		if _, err := render(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}
