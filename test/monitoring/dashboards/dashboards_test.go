//go:build system

package dashboards

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

const (
	deploy = "../../../deploy"
	// waitTimeout limits the wait for a query to return data. It is long so that the test passes on a busy machine.
	waitTimeout = 3 * time.Minute
)

// dashboard holds the fields of a dashboard file that the test reads.
type dashboard struct {
	UID, Title string
	Templating struct {
		List []struct {
			Name  string
			Query json.RawMessage
		}
	}
	Panels []struct {
		Title      string
		Datasource struct{ UID string }
		Targets    []struct{ Expr string }
	}
}

func dashboards(t *testing.T) (all []dashboard) {
	t.Helper()
	files, err := filepath.Glob(deploy + "/grafana/*.json")
	if err != nil || len(files) < 2 {
		t.Fatalf("the dashboards are %q: %v", files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var d dashboard
		if err := json.Unmarshal(text, &d); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		if filepath.Base(file) != d.UID+".json" {
			t.Errorf("%s has the UID %q: links to it rely on that", file, d.UID)
		}
		all = append(all, d)
	}
	return all
}

// TestDashboards checks that every dashboard query returns data for a busy cluster, and that every rule can be evaluated.
func TestDashboards(t *testing.T) {
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Skip("Prometheus isn't installed: 'make dashboards-test' gets it")
	}
	c := startCluster(t)
	p := startPrometheus(t, program, c.Members)
	for _, d := range dashboards(t) {
		for _, v := range d.Templating.List {
			if v.Name != "source" {
				enqueueUntil(t, c, d.Title+": variable "+v.Name, func() (bool, error) { return p.variable(v.Query) })
			}
		}
		for _, panel := range d.Panels {
			if len(panel.Targets) > 0 && panel.Datasource.UID != "$source" {
				t.Errorf("%s: %s asks %q, not the source that was chosen", d.Title, panel.Title, panel.Datasource.UID)
			}
			for _, target := range panel.Targets {
				enqueueUntil(t, c, d.Title+": "+panel.Title+": "+target.Expr, func() (bool, error) { return p.finds(target.Expr) })
			}
		}
	}
	enqueueUntil(t, c, "all rules are evaluated", p.evaluates)
}

// startCluster starts three members with a quota and a schedule, and a worker that exits with the task's kind as its exit code.
func startCluster(t *testing.T) *cluster.Cluster {
	t.Helper()
	dir := t.TempDir()
	binary, err := process.Build(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	c := cluster.ForTest(t, binary, 3, "--backup-to", filepath.Join(dir, "backups"), "--archive-to", filepath.Join(dir, "log"))
	c.Timeout = waitTimeout
	if err := c.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"quota set mail* --max-memory 64MiB", "schedule put digest mail --kind 0 --every 1s"} {
		o := process.Options{Args: append(strings.Fields(command), "--addr", c.AddrList())}
		cluster.Eventually(t, command, func(ctx context.Context) (bool, error) {
			code, _, stderr, err := process.Run(ctx, binary, o)
			return code == 0 && err == nil, errors.Join(err, errors.New(stderr))
		})
	}
	w, err := process.Start(binary, process.Options{Args: []string{"worker", "--addr", c.AddrList(), "--queues", "mail", "--exec", "exit $ROWLOCK_KIND"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Kill() })
	return c
}

// enqueueUntil enqueues tasks that succeed and tasks that fail until cond holds. An error from cond fails the test.
func enqueueUntil(t *testing.T, c *cluster.Cluster, what string, cond func() (bool, error)) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; <-time.After(200 * time.Millisecond) {
		ok, err := cond()
		if err != nil {
			t.Errorf("%s: %v", what, err)
			return
		}
		if ok {
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("%s: no data", what)
			return
		}
		for _, kind := range []string{"0", "100"} {
			o := process.Options{Args: []string{"enqueue", "mail", "--kind", kind, "--addr", c.Members[0].API}}
			if code, _, stderr, err := process.Run(t.Context(), c.Binary, o); code != 0 || err != nil {
				t.Fatalf("enqueue: exit code %d, %v: %s", code, err, stderr)
			}
		}
	}
}

// prometheus is a Prometheus server.
type prometheus struct {
	t       *testing.T
	address string
}

var listens = regexp.MustCompile(`msg="?Listening on"? address=(\S+)`)

func startPrometheus(t *testing.T, program string, members []*cluster.Member, alertmanagers ...string) *prometheus {
	t.Helper()
	dir := t.TempDir()
	rules, err := filepath.Abs(deploy + "/prometheus/rowlock.rules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf(`
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
alerting: {alertmanagers: [{static_configs: [{targets: [%s]}]}]}
scrape_configs:
  - job_name: rowlock
    static_configs:
      - targets: [%q, %q, %q]
        labels: {cluster: test}
`, rules, strings.Join(alertmanagers, ", "), members[0].HTTP, members[1].HTTP, members[2].HTTP)
	file := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	server, err := process.Start(program, process.Options{Args: []string{
		"--config.file=" + file, "--storage.tsdb.path=" + filepath.Join(dir, "data"), "--web.listen-address=127.0.0.1:0",
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Kill() })
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); <-time.After(50 * time.Millisecond) {
		log := server.Stderr.String()
		if match := listens.FindStringSubmatch(log); match != nil && strings.Contains(log, "Server is ready to receive web requests") {
			return &prometheus{t, strings.Trim(match[1], `"`)}
		}
	}
	t.Fatalf("Prometheus isn't ready: %s", server.Stderr.String())
	return nil
}

// get calls the Prometheus API and decodes the response's data.
func (p *prometheus) get(path string, query url.Values, data any) error {
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, "http://"+p.address+path+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		return err
	}
	if answer.Status != "success" {
		return fmt.Errorf("%s", answer.Error)
	}
	return nil
}

// expandVariables replaces Grafana's variables in a query.
func expandVariables(query string) string {
	return strings.NewReplacer("$__rate_interval", "1m", "$cluster", ".*", "$queue", ".*").Replace(query)
}

// finds reports whether a query has a result.
func (p *prometheus) finds(query string) (bool, error) {
	var data struct{ Result []any }
	err := p.get("/api/v1/query", url.Values{"query": {expandVariables(query)}}, &data)
	return len(data.Result) > 0, err
}

var labelValues = regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)

// variable reports whether a dashboard's variable has values to choose from.
func (p *prometheus) variable(query json.RawMessage) (bool, error) {
	var of struct{ Query string }
	if err := json.Unmarshal(query, &of); err != nil {
		return false, err
	}
	parts := labelValues.FindStringSubmatch(of.Query)
	if parts == nil {
		return false, fmt.Errorf("%q isn't label_values(…)", of.Query)
	}
	var values []string
	err := p.get("/api/v1/label/"+parts[2]+"/values", url.Values{"match[]": {expandVariables(parts[1])}}, &values)
	return len(values) > 0, err
}

// evaluates reports whether all rules have been evaluated. It returns an error if any evaluation failed.
func (p *prometheus) evaluates() (bool, error) {
	var data struct {
		Groups []struct {
			Rules []struct{ Name, Health, LastError string }
		}
	}
	if err := p.get("/api/v1/rules", nil, &data); err != nil {
		return false, err
	}
	done := len(data.Groups) > 0
	for _, g := range data.Groups {
		for _, r := range g.Rules {
			if r.Health == "err" {
				return false, fmt.Errorf("%s: %s", r.Name, r.LastError)
			}
			done = done && r.Health == "ok"
		}
	}
	return done, nil
}
