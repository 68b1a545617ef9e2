//go:build system

package e2e

import (
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

// printedID returns the ID that a command printed.
func printedID(out string) string { return strings.TrimSpace(out) }

// TestEncryptedPayloadsNeverLeak sends encrypted payloads and results through every command that accepts them, and then searches for the plaintext in
// the server's files, logs and metrics, a backup and an export. As a control, the same search must find an unencrypted payload.
func TestEncryptedPayloadsNeverLeak(t *testing.T) {
	t.Parallel()
	dir, away := t.TempDir(), t.TempDir()
	keys := filepath.Join(away, "payload.keys")
	n := serve(t, filepath.Join(dir, "data"), nil, "--log-level", "debug", "--archive-to", filepath.Join(dir, "archive"), "--archive-every", "1s")
	must(t, n, "key", "create", keys)
	sealed := func(args ...string) string {
		t.Helper()
		return must(t, n, append(args, "--payload-keys", keys)...)
	}
	worker := work(t, n, "--queues", "q", "--payload-keys", keys, "--exec", script(t, `
payload=$(cat)
case $payload in *broken*) echo no such address >&2; exit 100 ;; esac
echo "$payload" | tr a-z A-Z
`))
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(away, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const secret = "planted-secret"

	// Read a task and its result with and without the key.
	id := printedID(sealed("enqueue", "q", "--kind", "k", "--payload", `{"to":"`+secret+`"}`))
	shown := sealed("task", "wait", id)
	if !strings.Contains(shown, secret) || !strings.Contains(shown, strings.ToUpper(secret)) {
		t.Errorf("with the key, the payload or result is missing:\n%s", shown)
	}
	if shown := must(t, n, "task", "get", id); !strings.Contains(shown, "encrypted with key") || !strings.Contains(shown, "--payload-keys") {
		t.Errorf("without the key, the hint is missing:\n%s", shown)
	}
	if _, _, stderr := rowlock(t, n, "task", "get", id, "-o", "json"); !strings.Contains(stderr, "--payload-keys") {
		t.Errorf("without the key, JSON output gives no hint on stderr: %q", stderr)
	}

	// Files, workflows, batches and schedules.
	sealed("enqueue", "q", "--from-file", write("tasks.jsonl", `{"payload":{"to":"`+secret+`"}}`))
	sealed("workflow", "submit", "--wait", write("graph.json", `{"queue":"q","tasks":[
		{"ref":"a","payload":{"to":"`+secret+`"}},{"ref":"b","payload":{"to":"`+secret+`"},"dependencies":["a"]}]}`))
	batch := printedID(sealed("batch", "create", "--on-complete", `{"queue":"q","payload":{"to":"`+secret+`"}}`))
	must(t, n, "batch", "close", batch)
	sealed("schedule", "put", "s", "q", "--cron", "@yearly", "--payload", `{"to":"`+secret+`"}`)
	must(t, n, "schedule", "trigger", "s")
	if got := sealed("schedule", "get", "s"); !strings.Contains(got, secret) {
		t.Errorf("with the key, the schedule's payload is missing:\n%s", got)
	}

	// Corrected dead letters, one by its ID and one by an expression.
	for _, retry := range [][]string{{"task", "retry", "--payload", `{"to":"` + secret + `"}`}, {"dlq", "retry", "--yes", "--edit", `.to = "` + secret + `"`}} {
		dead := printedID(sealed("enqueue", "q", "--kind", "k", "--payload", `{"to":"broken `+secret+`"}`))
		if code, _, _ := rowlock(t, n, "task", "wait", dead); code != 1 {
			t.Fatalf("the broken task ended with %d", code)
		}
		var retried []struct {
			NewID string `json:"new_id"`
		}
		out := sealed(append(retry, dead, "-o", "json")...)
		if err := json.Unmarshal([]byte(out), &retried); err != nil || len(retried) != 1 {
			t.Fatalf("%s: %v\n%s", retry, err, out)
		}
		if got := sealed("task", "wait", retried[0].NewID); !strings.Contains(got, strings.ToUpper(secret)) {
			t.Errorf("%s: the corrected task says\n%s", retry, got)
		}
	}

	if _, _, stderr := rowlock(t, n, "task", "list", "--payload-keys", keys, "--where", `payload.to == "x"`); !strings.Contains(stderr, "cannot match fields in encrypted payloads") {
		t.Errorf("no warning for a filter on encrypted payloads: %q", stderr)
	}

	// Search everything that the server wrote.
	const open = "visible-text"
	must(t, n, "task", "wait", printedID(must(t, n, "enqueue", "q", "--payload", `{"to":"`+open+`"}`)))
	must(t, n, "enqueue", "nobody", "--payload", `{"to":"`+open+`"}`)
	sealed("enqueue", "nobody", "--payload", `{"to":"`+secret+`"}`)
	must(t, n, "backup", "save", "--to", filepath.Join(dir, "saved"))
	places := map[string]string{
		"metrics": metrics(t, n),
		"backup":  must(t, n, "backup", "extract", "--from", filepath.Join(dir, "saved"), "--state", "pending,completed,cancelled,dead_letter", "--to", "-"),
		"export":  must(t, n, "task", "export", "--state", "pending,completed,cancelled,dead_letter"),
	}
	stop(t, worker)
	stop(t, n.Process)
	places["server's log"], places["worker's log"] = n.Stderr.String(), worker.Stderr.String()
	places["files"] = contents(t, dir)
	for _, place := range []string{"files", "backup", "export"} {
		if !strings.Contains(places[place], open) {
			t.Errorf("%s: not even plain text is found", place)
		}
	}
	key, err := os.ReadFile(keys)
	if err != nil {
		t.Fatal(err)
	}
	_, key, _ = cutLast(key, "rowlock-payload-key-")
	for place, text := range places {
		for _, word := range []string{secret, strings.ToUpper(secret), strings.TrimSpace(string(key))} {
			if i := strings.Index(text, word); i >= 0 {
				t.Errorf("%s: %q is in %q", place, word, text[max(0, i-100):min(len(text), i+50)])
			}
		}
	}
}

// TestScheduleApplyUsesRotatedKey checks that applying the same schedule file again changes nothing until the encryption key changes.
func TestScheduleApplyUsesRotatedKey(t *testing.T) {
	t.Parallel()
	n, dir := serve(t, t.TempDir(), nil), t.TempDir()
	keys, file := filepath.Join(dir, "payload.keys"), filepath.Join(dir, "schedules.json")
	const text = `[{"name":"nightly","spec":{"expression":"@daily"},"task":{"queue":"q","payload":{"to":"ada"}}}]`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	apply := func(want string) {
		t.Helper()
		if got := must(t, n, "schedule", "apply", "-f", file, "--payload-keys", keys); !strings.Contains(got, want) {
			t.Errorf("want %s:\n%s", want, got)
		}
	}
	must(t, n, "key", "create", keys)
	apply(" created")
	apply(" unchanged")
	var list []struct{ ID string }
	if err := json.Unmarshal([]byte(must(t, n, "key", "add", keys, "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	apply(" unchanged")
	must(t, n, "key", "use", keys, list[1].ID)
	apply(" changed")
	apply(" unchanged")
	if got := must(t, n, "schedule", "get", "nightly"); !strings.Contains(got, list[1].ID) {
		t.Errorf("the schedule isn't encrypted with %s:\n%s", list[1].ID, got)
	}
	must(t, n, "key", "remove", keys, list[0].ID, "--yes")
	if got := must(t, n, "schedule", "get", "nightly", "--payload-keys", keys); !strings.Contains(got, "ada") {
		t.Errorf("without the old key it shows\n%s", got)
	}
}

// cutLast is like bytes.Cut, but cuts at the last occurrence of word.
func cutLast(text []byte, word string) (before, after []byte, found bool) {
	i := strings.LastIndex(string(text), word)
	if i < 0 {
		return text, nil, false
	}
	return text[:i], text[i+len(word):], true
}

// contents returns the concatenated contents of all files under dir.
func contents(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		all.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// metrics returns the server's /metrics page.
func metrics(t *testing.T, n *process.Node) string {
	t.Helper()
	request, err := http.NewRequestWithContext(limited(t), http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil || !strings.Contains(string(text), "rowlock_") {
		t.Fatalf("no metrics: %v\n%.200s", err, text)
	}
	return string(text)
}
