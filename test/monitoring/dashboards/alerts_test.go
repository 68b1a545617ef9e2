//go:build system

package dashboards

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
)

// TestPrometheusAgreesWithWebhooks sends the same outages through the shipped rules and Alertmanager, and through the cluster's own
// alerts. It takes seven minutes, because the rules wait in real time.
func TestPrometheusAgreesWithWebhooks(t *testing.T) {
	prometheus, noPrometheus := exec.LookPath("prometheus")
	alertmanager, noAlertmanager := exec.LookPath("prometheus-alertmanager")
	if noPrometheus != nil || noAlertmanager != nil || !suite.Long() {
		t.Skip("needs Prometheus, Alertmanager and seven minutes: run 'make dashboards-test'")
	}
	t.Parallel()
	binary, err := process.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.ForTest(t, binary, 3)
	c.Timeout = waitTimeout
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	run := func(stdin string, args ...string) {
		t.Helper()
		o := process.Options{Args: append(args, "--addr", c.AddrList()), Stdin: strings.NewReader(stdin)}
		if code, _, stderr, err := process.Run(t.Context(), binary, o); code != 0 || err != nil {
			t.Fatalf("%q: exit code %d, %v: %s", args, code, err, stderr)
		}
	}
	got := &problems{open: map[string]map[string]string{"alertmanager": {}, "webhook": {}}}
	var payrollFixed atomic.Bool
	mux := http.NewServeMux()
	mux.HandleFunc("/alertmanager", got.fromAlertmanager)
	mux.HandleFunc("/webhook", got.fromWebhook)
	mux.HandleFunc("/app/{status}", func(w http.ResponseWriter, r *http.Request) {
		if status, _ := strconv.Atoi(r.PathValue("status")); r.Header.Get("X-Rowlock-Queue") != "pay" || !payrollFixed.Load() {
			w.Header().Set("Retry-After", "120")
			w.WriteHeader(status)
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	ports, err := process.Reserve(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ports.Release)
	startAlertmanager(t, alertmanager, ports.Addrs[0], server.URL+"/alertmanager")
	startPrometheus(t, prometheus, c.Members, ports.Addrs[0])
	run(server.URL+"/webhook", "alert", "put", "schedules", "--schedules", "*", "--url-file", "-")
	run(server.URL+"/webhook", "alert", "put", "age", "--queues", "refused,unavailable,limited", "--age", "90s", "--url-file", "-")

	for queue, url := range map[string]string{
		"sync": server.URL + "/app/422", "pay": server.URL + "/app/500", "refused": "http://" + ports.Addrs[1],
		"unavailable": server.URL + "/app/503", "limited": server.URL + "/app/429", "throttled": server.URL + "/app/429",
	} {
		start(t, binary, "worker", "--addr", c.AddrList(), "--queues", queue, "--http", url)
	}
	// The tasks of throttled pause their worker and stay pending, which an age alert would report.
	for queue, tasks := range map[string]int{"refused": 8, "unavailable": 3, "limited": 3, "throttled": 30} {
		run(strings.Repeat("{}\n", tasks), "enqueue", queue, "--from-file", "-")
	}
	var customers []string
	for i := range 203 {
		customers = append(customers, fmt.Sprintf(`{"name": "customer-%d", "spec": {"expression": "0 0 29 2 *"}, "task": {"queue": "sync"}}`, i))
	}
	run("["+strings.Join(customers, ",")+"]", "schedule", "apply", "-f", "-")
	for i := range customers {
		run("", "schedule", "trigger", fmt.Sprint("customer-", i))
	}
	got.await(t, "the shared outage", "schedules of sync")

	run("", "schedule", "put", "payroll", "pay", "--cron", "0 0 29 2 *", "--max-attempts", "1")
	run("", "schedule", "trigger", "payroll")
	got.await(t, "an unrelated failure", "schedules of sync", "schedules of pay")

	payrollFixed.Store(true)
	run("", "schedule", "trigger", "payroll")
	got.await(t, "its recovery, and the dead applications", "schedules of sync", "queue refused", "queue unavailable")
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, problem := range []string{"queue limited", "queue throttled"} {
		if slices.Contains(got.ever, problem) {
			t.Errorf("%s was reported, although its endpoint only responded with 429", problem)
		}
	}
}

func start(t *testing.T, program string, args ...string) *process.Process {
	t.Helper()
	p, err := process.Start(program, process.Options{Args: args})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Kill() })
	return p
}

func startAlertmanager(t *testing.T, program, addr, receiver string) {
	t.Helper()
	dir := t.TempDir()
	config := filepath.Join(dir, "config.yaml")
	routes := "route: {receiver: r, group_wait: 0s, group_interval: 1s}\nreceivers: [{name: r, webhook_configs: [{url: '" + receiver + "'}]}]"
	if err := os.WriteFile(config, []byte(routes), 0o600); err != nil {
		t.Fatal(err)
	}
	p := start(t, program, "--config.file", config, "--storage.path", dir, "--web.listen-address", addr, "--cluster.listen-address=")
	cluster.Eventually(t, "Alertmanager listens", func(context.Context) (bool, error) {
		log := p.Stderr.String()
		return listens.MatchString(log), errors.New(log)
	})
}

// problems collects what each channel reports. The channels group schedules differently, so a problem names only their queue.
type problems struct {
	mu   sync.Mutex                   // guards the rest
	open map[string]map[string]string // by channel and the ID that it uses
	ever []string
}

func (p *problems) set(channel, id, queue string, ofSchedules, firing bool) {
	problem := map[bool]string{true: "schedules of ", false: "queue "}[ofSchedules] + queue
	delete(p.open[channel], id)
	if firing {
		p.open[channel][id], p.ever = problem, append(p.ever, problem)
	}
}

func (p *problems) fromAlertmanager(_ http.ResponseWriter, r *http.Request) {
	var body struct {
		Alerts []struct {
			Status, Fingerprint string
			Labels              struct{ Alertname, Queue, Schedule string }
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range body.Alerts {
		l := a.Labels
		if l.Queue == "" {
			prefix, _, _ := strings.Cut(l.Schedule, "-")
			l.Queue = map[string]string{"customer": "sync", "payroll": "pay"}[prefix]
		}
		if l.Queue != "" && l.Alertname != "RowlockDeadLetters" { // no webhook watches dead letters
			p.set("alertmanager", a.Fingerprint, l.Queue, l.Schedule != "", a.Status == "firing")
		}
	}
}

// fromWebhook receives a notification in the JSON format, which lists all of an alert's causes.
func (p *problems) fromWebhook(_ http.ResponseWriter, r *http.Request) {
	var body struct {
		Alert, Status string
		Causes        []struct{ Queue string }
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.open["webhook"], func(id, _ string) bool { return strings.HasPrefix(id, body.Alert+"/") })
	for _, c := range body.Causes {
		if c.Queue != "" {
			p.set("webhook", body.Alert+"/"+c.Queue, c.Queue, body.Alert == "schedules", body.Status == "firing")
		}
	}
}

// await waits until both channels report the wanted problems, and no other problem with schedules. The queues' alerts fire at their own pace.
func (p *problems) await(t *testing.T, step string, want ...string) {
	t.Helper()
	began := time.Now()
	for _, channel := range []string{"webhook", "alertmanager"} {
		for {
			p.mu.Lock()
			got := slices.Compact(slices.Sorted(maps.Values(p.open[channel])))
			p.mu.Unlock()
			compared := slices.DeleteFunc(slices.Clone(got), func(s string) bool { return strings.HasPrefix(s, "queue ") && !slices.Contains(want, s) })
			if slices.Equal(compared, slices.Sorted(slices.Values(want))) {
				break
			}
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("%s: the %s reports %q, want %q", step, channel, got, want)
			}
			<-time.After(200 * time.Millisecond)
		}
		t.Logf("%s: the %s agrees after %s", step, channel, time.Since(began).Round(time.Second))
	}
}
