//go:build examples

package web

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

// agentPython names a Python that has the packages of the example.
var agentPython = os.Getenv("ROWLOCK_TEST_PYTHON")

// agentLanguage says how to run one version of examples/agent.
type agentLanguage struct {
	name, program string
	worker, web   []string
}

var agentLanguages = []agentLanguage{
	{"python", agentPython, []string{"-m", "rowlock", "worker", "agent"}, []string{"web.py"}},
	{"typescript", "node", []string{"worker.ts"}, []string{"web.ts"}},
}

// chatSite is a cluster, the stand-in for the model, the example's web server, and a browser that shows its page.
type chatSite struct {
	*browser
	language agentLanguage
	cluster  *cluster.Cluster
	client   *client.Client
	source   string // the directory of the language's programs
	files    string // where the tools store large results
	url      string
	modelURL string
	env      []string
}

// inEachLanguage runs a test with a new site for each language. The test starts the workers.
func inEachLanguage(t *testing.T, members int, test func(*testing.T, *chatSite)) {
	t.Helper()
	for _, language := range agentLanguages {
		t.Run(language.name, func(t *testing.T) {
			t.Parallel()
			test(t, newChatSite(t, language, members))
		})
	}
}

func newChatSite(t *testing.T, language agentLanguage, members int) *chatSite {
	t.Helper()
	s := newAgentBackend(t, language, members)
	awaitListening(t, s.start(t, language.program, language.web...), strings.TrimPrefix(s.url, "http://"))
	s.browser = open(t)
	s.do(t, chromedp.Navigate(s.url))
	return s
}

// newAgentBackend starts only the cluster and the stand-in.
func newAgentBackend(t *testing.T, language agentLanguage, members int) *chatSite {
	t.Helper()
	if agentPython == "" {
		t.Fatal("ROWLOCK_TEST_PYTHON is not set: make agent-example-test sets it")
	}
	root, err := filepath.Abs(filepath.Join("..", ".."))
	must(t, err)
	addrs := reserve(t, 2)
	port := func(i int) string { return strings.TrimPrefix(addrs[i], "127.0.0.1:") }
	s := &chatSite{language: language, url: "http://" + addrs[0], modelURL: "http://" + addrs[1], files: t.TempDir()}
	s.source = filepath.Join(root, "examples", "agent", language.name)
	s.cluster = cluster.ForTest(t, binary, members, "--session-ttl", "10s")
	s.cluster.Timeout = waitTimeout
	must(t, s.cluster.Start(t.Context()))
	s.client = connect(t, s.cluster)
	var urls []string
	for _, member := range s.cluster.Members {
		urls = append(urls, "http://"+member.HTTP)
	}
	s.env = []string{
		"ROWLOCK_ADDR=" + s.cluster.AddrList(), "ROWLOCK_URL=" + strings.Join(urls, ","),
		"PORT=" + port(0), "STAND_IN_PORT=" + port(1), "AGENT_FILES=" + s.files,
		"PYTHONPATH=" + filepath.Join(root, "sdk", "python"), "PYTHONDONTWRITEBYTECODE=1", "PYTHONNOUSERSITE=1",
		"OPENAI_BASE_URL=", "OPENAI_MODEL=stand-in", "OPENAI_API_KEY=the-vendors-key", "OPENAI_AGENTS_DISABLE_TRACING=1",
	}
	eventually.Within(t, waitTimeout, "the newest feature level", func() bool {
		var status struct {
			Level     int `json:"feature_level"`
			Supported int `json:"supported_level"`
		}
		must(t, json.Unmarshal([]byte(s.cli(t, "cluster", "status", "-o", "json")), &status))
		return status.Level == status.Supported
	})
	s.cli(t, "queue", "set", "chat", "--keep-step-values")
	s.cli(t, "queue", "set", "model", "--rate", "600/m", "--rate-burst", "1")
	awaitListening(t, s.start(t, agentPython, filepath.Join("..", "model.py")), addrs[1])
	s.control(t, `{"delay": 0}`)
	return s
}

func (s *chatSite) start(t *testing.T, program string, args ...string) *process.Process {
	t.Helper()
	p, err := process.Start(program, process.Options{Args: args, Env: s.env, Dir: s.source})
	must(t, err)
	t.Cleanup(func() {
		must(t, p.Kill())
		if t.Failed() {
			t.Logf("the output of %v:\n%s%s", args, p.Stdout, p.Stderr)
		}
	})
	return p
}

func (s *chatSite) startWorker(t *testing.T) *process.Process {
	t.Helper()
	return s.start(t, s.language.program, s.language.worker...)
}

func (s *chatSite) cli(t *testing.T, args ...string) string {
	t.Helper()
	code, stdout, stderr, err := process.Run(t.Context(), binary, process.Options{Args: args, Env: s.env})
	if err != nil || code != 0 {
		t.Fatalf("rowlock %v: exit code %d, error %v\n%s", args, code, err, stderr)
	}
	return stdout
}

// standIn is what the stand-in for the model has seen.
type standIn struct {
	Abandoned int
	Refunds   []struct{ Key string }
	Requests  []struct {
		Authorization string
		Messages      []struct{ Role, Content string }
	}
}

func (s *chatSite) model(t *testing.T) (seen standIn) {
	t.Helper()
	_, body := fetchAs(t, "", "GET", s.modelURL+"/control", "")
	must(t, json.Unmarshal([]byte(body), &seen))
	return seen
}

// control changes the behavior of the stand-in.
func (s *chatSite) control(t *testing.T, fields string) {
	t.Helper()
	fetchAs(t, "", "POST", s.modelURL+"/control", fields)
}

// fetchAs sends a request with a session cookie, unless that is empty. It does not read a stream of events.
func fetchAs(t *testing.T, session, method, address, body string) (status int, text string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	must(t, err)
	if session != "" {
		request.AddCookie(&http.Cookie{Name: "session", Value: session})
	}
	response, err := (&http.Client{Timeout: waitTimeout}).Do(request)
	must(t, err)
	defer response.Body.Close()
	if response.Header.Get("Content-Type") == "text/event-stream" {
		return response.StatusCode, ""
	}
	data, err := io.ReadAll(response.Body)
	must(t, err)
	return response.StatusCode, string(data)
}

// say sends a message from the page.
func (s *chatSite) say(t *testing.T, text string) {
	t.Helper()
	ask[chromedp.Void](t, s.browser, `void (document.getElementById("text").value = `+quote(text)+`)`)
	s.click(t, "Send")
	s.until(t, "the message to be sent", `document.getElementById("text").value === ""`)
}

// post sends a request to a route of the page's chat, as the page's user.
func (s *chatSite) post(t *testing.T, route, body string) {
	t.Helper()
	request := `fetch("/chats/` + s.chatID(t) + "/" + route + `", {method: "POST", body: ` + quote(body) + `})`
	if got := ask[int](t, s.browser, request+".then((r) => r.status)"); got != http.StatusOK {
		t.Fatalf("%s with %s: got status %d, want 200", route, body, got)
	}
}

func (s *chatSite) chatID(t *testing.T) string {
	t.Helper()
	return ask[string](t, s.browser, `new URLSearchParams(location.search).get("chat")`)
}

// owner returns the user of the page's chat.
func (s *chatSite) owner(t *testing.T) string {
	t.Helper()
	chat, err := s.client.Get(t.Context(), s.chatID(t))
	must(t, err)
	return chat.Labels["owner"]
}

// rerun repeats a finished chat from a step, and opens the new chat.
func (s *chatSite) rerun(t *testing.T, id, step string) {
	t.Helper()
	ids := regexp.MustCompile(`\b[0-9A-Z]{13}\b`).FindAllString(s.cli(t, "task", "retry", id, "--from-step", step, "--signals=keep", "--unfinished-only=false"), -1)
	s.do(t, chromedp.Navigate(s.url+"/?chat="+slices.Max(ids)))
}

// previews waits until the unfinished answer is exactly the text.
func (s *chatSite) previews(t *testing.T, text string) {
	t.Helper()
	s.until(t, "the preview "+text, `document.getElementById("preview")?.textContent === `+quote(text))
}

// shows waits until the page has exactly these messages, and no unfinished answer.
func (s *chatSite) shows(t *testing.T, messages ...string) {
	t.Helper()
	s.until(t, "the messages "+strings.Join(messages, " | "), `document.getElementById("stop")?.hidden &&
		[...document.querySelectorAll("#messages p, #preview")].map((p) => p.textContent).join("|") === `+quote(strings.Join(messages, "|")+"|"))
}

// journal returns a task's entries, without its checkpoints, as an operator reads them.
func (s *chatSite) journal(t *testing.T, id string) []client.Step {
	t.Helper()
	entries, err := s.client.Steps(t.Context(), id)
	must(t, err)
	entries = slices.DeleteFunc(entries, func(e client.Step) bool { return e.Kind == "checkpoint" })
	slices.SortStableFunc(entries, func(a, b client.Step) int { return a.Position - b.Position })
	return entries
}

// awaitExplanation waits until "rowlock task explain" gives a reason for the chat's latest call of the model.
func (s *chatSite) awaitExplanation(t *testing.T, id, reason string) {
	t.Helper()
	eventually.Within(t, waitTimeout, "a call of the model that waits for: "+reason, func() bool {
		return slices.ContainsFunc(s.journal(t, id), func(e client.Step) bool {
			return e.Kind == "child" && e.State == "pending" && strings.Contains(s.cli(t, "task", "explain", e.ChildID, "-o", "json"), reason)
		})
	})
}
