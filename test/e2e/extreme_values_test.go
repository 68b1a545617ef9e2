//go:build system

package e2e

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/task"
)

// TestOneTaskBreaksNoList stores the most extreme times and payloads that the API accepts. Every list must work in every format, and an
// export must be imported unchanged.
func TestOneTaskBreaksNoList(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := serve(t, filepath.Join(dir, "first"), nil)
	storeExtremeValues(t, n)
	for _, path := range []string{"tasks", "tasks:search", "queues", "schedules", "schedules/last", "schedules/beyond", "activity"} {
		requestOK(t, n, http.MethodGet, path, "")
	}
	for _, command := range []string{"task list", "task search --where age>=duration('0s')", "schedule list", "schedule get last"} {
		var value any
		must(t, n, strings.Fields(command)...)
		if err := json.Unmarshal([]byte(must(t, n, strings.Fields(command+" -o json")...)), &value); err != nil {
			t.Errorf("%s -o json: %v", command, err)
		}
		if err := yaml.Unmarshal([]byte(must(t, n, strings.Fields(command+" -o yaml")...)), &value); err != nil {
			t.Errorf("%s -o yaml: %v", command, err)
		}
	}

	want := must(t, n, "task", "export")
	backups, extracted := filepath.Join(dir, "backups"), filepath.Join(dir, "tasks.jsonl")
	must(t, n, "backup", "save", "--to", backups)
	must(t, n, "backup", "extract", "--from", backups, "--to", extracted)
	second := serve(t, filepath.Join(dir, "second"), nil)
	untilLatestLevel(t, second)
	must(t, second, "backup", "import", extracted)
	if got := must(t, second, "task", "export"); got != want {
		t.Errorf("after the import, got the export\n%s\nwant\n%s", got, want)
	}
}

func storeExtremeValues(t *testing.T, n *process.Node) {
	t.Helper()
	untilLatestLevel(t, n)
	const century = 100 * 365 * 24 * time.Hour
	c, last := connect(t, n), time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)
	for _, payload := range []string{
		strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000), strings.Repeat("9", 5000), "\"\xff\"", `{"a":"\ud83d\ude00\ud800"}`,
		"\"\x7f\u0080\"", `{"` + strings.Repeat("k", 2000) + `":1}`,
	} {
		enqueue(t, c, "q", payload, client.RunAt(last), client.TTL(century), client.Timeout(century), client.Label("l", "\ufffe"))
	}
	requestOK(t, n, http.MethodPut, "schedules/last",
		`{"spec":{"expression":"0 0 * * *","start_at":"9999-12-31T00:00:00Z","jitter_seconds":86400},"task":{"queue":"q"}}`)
	requestOK(t, n, http.MethodPut, "schedules/beyond",
		`{"spec":{"expression":"0 0 * * *","start_at":"9999-12-31T23:00:00Z","time_zone":"Asia/Tokyo"},"task":{"queue":"q"}}`)
}

func untilLatestLevel(t *testing.T, n *process.Node) {
	t.Helper()
	cluster.Eventually(t, "the latest feature level", func(context.Context) (bool, error) {
		var status struct {
			Level uint32 `json:"feature_level"`
		}
		err := json.Unmarshal([]byte(requestOK(t, n, http.MethodGet, "status", "")), &status)
		return status.Level == task.SupportedLevel, err
	})
}

// requestOK sends a request to the HTTP API that must succeed, and returns the response's body.
func requestOK(t *testing.T, n *process.Node, method, path, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(limited(t), method, "http://"+n.HTTP+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: got %s %s and error %v, want 200", method, path, response.Status, text, err)
	}
	return string(text)
}
