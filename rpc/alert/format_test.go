package alert

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/task"
)

func TestPagerDutyEvents(t *testing.T) {
	r := Record{Name: "a", Format: FormatPagerDuty, URL: "https://pager.test/v2/enqueue?routing_key=KEY"}
	r.Causes = []Cause{{ID: Backup, Condition: Backup, Reason: strings.Repeat("é", 2000)}}
	for status, want := range map[string]string{
		statusFiring: "KEY trigger rowlock/c/a/backup error", statusResolved: "KEY resolve rowlock/c/a/backup ", test: "KEY trigger rowlock/c/a/test info",
	} {
		var e struct {
			Key     string `json:"routing_key"`
			Action  string `json:"event_action"`
			Dedup   string `json:"dedup_key"`
			Payload struct{ Summary, Source, Severity string }
		}
		to, body, err := r.encode(r.buildMessage(status, "c", time.Now()))
		if err == nil {
			err = json.Unmarshal(body, &e)
		}
		if got := strings.Join([]string{e.Key, e.Action, e.Dedup, e.Payload.Severity}, " "); err != nil || got != want || strings.Contains(to, "KEY") {
			t.Errorf("%s: got %q for %s and %v, want %q and a URL without the key", status, got, to, err, want)
		}
		if p := e.Payload; status != statusResolved && (p.Summary == "" || len(p.Summary) > 1024 || p.Source == "") {
			t.Errorf("%s: got %+v, want a source and a summary of up to 1024 bytes", status, p)
		}
	}
	if r.URL = "https://pager.test/v2/enqueue"; r.CheckFormat() == nil {
		t.Error("a URL without a key was accepted")
	}
}

func TestAlertmanagerGetsALink(t *testing.T) {
	r := Record{Name: "a", Format: FormatAlertmanager, dashboard: "https://ops.test/#/", Causes: []Cause{{ID: "schedule/s", Schedule: "s"}}}
	_, body, err := r.encode(r.buildMessage(statusFiring, "c", time.Now()))
	if want := `"generatorURL":"https://ops.test/#/schedules/s"`; err != nil || !strings.Contains(string(body), want) {
		t.Errorf("got %s and %v, want %s", body, err, want)
	}
}

func TestTaskIsNamedWithoutADashboard(t *testing.T) {
	for _, format := range Formats {
		r := Record{Name: "a", Format: format, Causes: []Cause{{ID: "hung_seconds/q", Queue: "q", Condition: Hung, TaskID: "000000000001A", New: true}}}
		_, body, err := r.encode(r.buildMessage(statusFiring, "c", time.Now()))
		if err != nil || !strings.Contains(string(body), "000000000001A") || strings.Contains(string(body), "tasks/") {
			t.Errorf("%s: got %s and %v, want the task without a link", format, body, err)
		}
	}
}

func TestStoredAlertOmitsOutputUnlessItSaysOtherwise(t *testing.T) {
	for body, want := range map[string]bool{`{"format":"json"}`: true, `{"omit_output":true}`: true, `{"omit_output":false}`: false} {
		r, err := Parse(&task.Document{Body: []byte(body)})
		if err != nil || r.OmitOutput != want {
			t.Errorf("%s: got %t and %v, want %t", body, r.OmitOutput, err, want)
		}
		put, err := r.Put(0)
		if err != nil || !strings.Contains(string(put.Body), fmt.Sprintf(`"omit_output":%t`, want)) {
			t.Errorf("%s is stored again as %s: %v", body, put.Body, err)
		}
	}
}

// TestAlertmanager sends notifications to a real Alertmanager, and checks that its receiver learns of each cause and its end.
func TestAlertmanager(t *testing.T) {
	path, err := exec.LookPath("prometheus-alertmanager")
	if err != nil {
		t.Skip("needs Alertmanager: run 'make services-test'")
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "config.yaml")
	var received sync.Map
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body struct {
			Alerts []struct {
				Status      string
				Annotations struct{ Summary string }
			}
		}
		_ = json.NewDecoder(r.Body).Decode(&body)
		for _, a := range body.Alerts {
			received.Store(a.Status+" "+a.Annotations.Summary, true)
		}
	}))
	defer receiver.Close()
	routes := "route: {receiver: r, group_wait: 0s, group_interval: 1s}\nreceivers: [{name: r, webhook_configs: [{url: '" + receiver.URL + "'}]}]"
	if err := os.WriteFile(config, []byte(routes), 0o600); err != nil {
		t.Fatal(err)
	}
	ports, err := process.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Release()
	server, err := process.Start(path, process.Options{
		Args: []string{"--config.file", config, "--storage.path", dir, "--web.listen-address", ports.Addrs[0], "--cluster.listen-address="},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Kill() }()
	r := Record{Name: "a", Format: FormatAlertmanager, URL: "http://" + ports.Addrs[0] + "/api/v2/alerts"}
	expect := func(status, want string) {
		t.Helper()
		err := errors.New("nothing was sent")
		for end := time.Now().Add(time.Minute); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
			if err != nil { // the cluster's clock is ahead of Alertmanager's
				err = r.send(t.Context(), newSender(Credentials{}, nil), r.buildMessage(status, "c", time.Now().Add(5*time.Second)))
			}
			if _, ok := received.Load(want); ok {
				return
			}
		}
		t.Fatalf("the receiver did not get %q; the last error is %v", want, err)
	}
	for _, queue := range []string{"mail", "pay"} {
		r.Causes = append(r.Causes, Cause{ID: queue, Queue: queue, Condition: DeadLetters, Value: 3, Since: time.Now().Add(-time.Hour)})
		expect(statusFiring, "firing "+queue+": 3 dead letters")
	}
	r.Causes[0].Over = true
	expect(statusFiring, "resolved mail: 3 dead letters")
	expect(test, "firing Rowlock alert a: this is a test.")
}

func TestSlackGetsNoMarkup(t *testing.T) {
	const markup = "<!channel> @here [a](b)"
	r := Record{Format: FormatSlack, Causes: []Cause{{Condition: Schedule, Reason: markup, Error: markup, Output: markup, New: true}}}
	_, body, err := r.encode(r.buildMessage(statusFiring, "c", time.Now()))
	var got struct{ Text string }
	err = errors.Join(err, json.Unmarshal(body, &got))
	if want := "&lt;!channel&gt; @\u200bhere [a]\u200b(b)"; err != nil || strings.Count(got.Text, want) != 3 {
		t.Errorf("got %q and %v, want %q three times", got.Text, err, want)
	}
}

func TestQuote(t *testing.T) {
	got := quote(strings.Repeat("é", maxQuotedBytes) + "\x1b!\r\n")
	if len(got) > maxQuotedBytes || !utf8.ValidString(got) || !strings.HasSuffix(got, "é!") {
		t.Errorf("a long line: got %d bytes, want its valid end in at most %d: %q", len(got), maxQuotedBytes, got)
	}
}
