package alert

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/test/process"
)

func TestPagerDutyEvents(t *testing.T) {
	r := Record{Name: "a", Format: FormatPagerDuty, URL: "https://pager.test/v2/enqueue?routing_key=KEY"}
	r.Causes = []Cause{{Condition: Backup, Reason: strings.Repeat("é", 2000)}}
	for status, want := range map[string]string{
		firing: "KEY trigger rowlock/c/a error", resolved: "KEY resolve rowlock/c/a ", test: "KEY trigger rowlock/c/a/test info",
	} {
		var e struct {
			Key     string `json:"routing_key"`
			Action  string `json:"event_action"`
			Dedup   string `json:"dedup_key"`
			Payload struct{ Summary, Source, Severity string }
		}
		to, body, err := r.encode(r.message(status, "c", time.Now()))
		if err == nil {
			err = json.Unmarshal(body, &e)
		}
		if got := strings.Join([]string{e.Key, e.Action, e.Dedup, e.Payload.Severity}, " "); err != nil || got != want || strings.Contains(to, "KEY") {
			t.Errorf("%s: got %q for %s and %v, want %q and a URL without the key", status, got, to, err, want)
		}
		if p := e.Payload; status != resolved && (p.Summary == "" || len(p.Summary) > 1024 || p.Source == "") {
			t.Errorf("%s: got %+v, want a source and a summary of up to 1024 bytes", status, p)
		}
	}
	if r.URL = "https://pager.test/v2/enqueue"; r.CheckFormat() == nil {
		t.Error("a URL without a key was accepted")
	}
}

// TestAlertmanager sends notifications to a real Alertmanager, and checks which alerts are active there.
func TestAlertmanager(t *testing.T) {
	path, err := exec.LookPath("prometheus-alertmanager")
	if err != nil {
		t.Skip("needs Alertmanager: run 'make services-test'")
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "config.yaml")
	if err := os.WriteFile(config, []byte("route: {receiver: none}\nreceivers: [{name: none}]\n"), 0o600); err != nil {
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
	r.Causes = []Cause{{Queue: "mail", Condition: DeadLetters, Value: 3, Since: time.Now().Add(-time.Hour)}}
	for _, step := range []struct {
		status, text string
		active       int
	}{{firing, "mail: 3 dead letters", 1}, {firing, "mail", 1}, {resolved, "", 0}, {test, "this is a test", 1}} {
		for end := time.Now().Add(time.Minute); ; <-time.After(100 * time.Millisecond) {
			sendErr := r.send(t.Context(), newSender(Credentials{}), r.message(step.status, "c", time.Now()))
			text, err := fetch(t.Context(), r.URL)
			if err = errors.Join(sendErr, err); err == nil && strings.Count(text, "fingerprint") == step.active && strings.Contains(text, step.text) {
				break
			}
			if time.Now().After(end) {
				t.Fatalf("got %s and %v, want %+v", text, err, step)
			}
		}
	}
}

func fetch(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func TestSummaryHasNoListMarkers(t *testing.T) {
	m := message{Text: "Rowlock alert a fires:\n- One - two.\n- Three."}
	if got, want := m.summary(), "Rowlock alert a fires: One - two. Three."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
