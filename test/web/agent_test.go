//go:build examples

package web

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestAgentExampleSurvivesKillsAndIsRerun kills the worker and then the leader during an answer. An operator then reads the finished chat, and
// reruns it from its third step.
func TestAgentExampleSurvivesKillsAndIsRerun(t *testing.T) {
	inEachLanguage(t, 3, func(t *testing.T, s *chatSite) {
		question := "one two three four" + strings.Repeat(" and more", 25) // its answer is too large to be kept by default
		answer := func(number int) string { return fmt.Sprintf("Answer %d. You said: %s", number, question) }
		worker := s.startWorker(t)
		s.control(t, `{"pause_after": 6}`)
		s.say(t, question)
		s.previews(t, "Answer 1. You said: one two")

		must(t, worker.Kill())
		s.startWorker(t)
		s.previews(t, "Answer 2. You said: one two")

		leader, err := s.cluster.Leader(t.Context(), s.cluster.AddrList())
		must(t, err)
		must(t, s.cluster.Node(leader).Kill())
		s.control(t, `{"pause_after": 8}`)
		s.until(t, "more of the answer", `/^Answer \d+\. You said: one two three four$/.test(document.getElementById("preview").textContent)`)
		s.control(t, `{"pause_after": null}`)
		s.until(t, "a recorded answer", `document.querySelector("#messages .assistant")`)
		calls := len(s.model(t).Requests) // 2, unless the election outlasted the worker's session
		s.shows(t, question, answer(calls))
		s.say(t, "/end")
		s.see(t, "This chat has ended (completed).")
		s.shows(t, question, answer(calls))

		id := s.chatID(t)
		var listed []struct {
			Name         string
			ValueOmitted bool `json:"value_omitted"`
		}
		must(t, json.Unmarshal([]byte(s.cli(t, "task", "steps", id, "-o", "json")), &listed))
		if len(listed) < 7 {
			t.Errorf("got the entries %v, want at least 7", listed)
		}
		for _, entry := range listed {
			if entry.ValueOmitted {
				t.Errorf("the value of %s was not kept", entry.Name)
			}
		}
		journal := s.journal(t, id)
		if got := journal[3]; got.Name != "turn/0/0/model" || !strings.Contains(string(got.Value), answer(calls)) || got.ValueBytes <= 256 {
			t.Fatalf("got the entry %s with %s, want the model's answer, of more than 256 bytes", got.Name, got.Value)
		}

		s.rerun(t, id, journal[2].Name)
		s.see(t, "This chat has ended (completed).")
		s.shows(t, question, answer(calls+1))
	})
}

func TestAgentExampleAsksForApproval(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		worker := s.startWorker(t)
		s.say(t, "refund 7")
		s.see(t, `Run refund with {"order": 7}?`)
		s.click(t, "Reject")
		s.see(t, "Answer 2. The tool said: The user rejected the call.")

		s.say(t, "refund 8")
		s.see(t, `Run refund with {"order": 8}?`)
		// A late approval of the first refund does not approve the second.
		s.post(t, "approval", `{"call": "turn/0/0/call_1_0", "approved": true}`)
		s.click(t, "Reject")
		s.see(t, "Answer 4. The tool said: The user rejected the call.")

		s.say(t, "refund 9")
		s.see(t, `Run refund with {"order": 9}?`)
		s.click(t, "Approve")
		s.see(t, "Answer 6. The tool said: Refunded order 9.")
		s.say(t, "list many orders")
		s.see(t, "Answer 8. The tool said: The arguments are invalid.")
		s.say(t, "refund abc") // asks for no approval
		s.see(t, "Answer 10. The tool said: The arguments are invalid.")
		if got := refunds(t, worker, 1); len(got) != 1 || got[0].order != "9" {
			t.Errorf("got the refunds %q, want only that of order 9", got)
		}
		s.quiet(t)
	})
}

type payout struct{ order, key string }

// refunds waits until the worker has reported at least n refunds, and returns them all.
func refunds(t *testing.T, worker *process.Process, n int) (all []payout) {
	t.Helper()
	line := regexp.MustCompile(`refund of order (\d+) with key (.+)\n`)
	eventually.Within(t, waitTimeout, "the refunds", func() bool {
		all = nil
		for _, match := range line.FindAllStringSubmatch(worker.Stdout.String(), -1) {
			all = append(all, payout{match[1], match[2]})
		}
		return len(all) >= n
	})
	return all
}

func TestAgentExampleAnswersOneQuestionAtATime(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		const center = `((r) => [r.x + r.width / 2, r.y + r.height / 2])(document.getElementById("approve").getBoundingClientRect())`
		// ignores checks that the page makes no request for an action. It intercepts requests, so that a failure does not affect the next check.
		ignores := func(what string, actions ...chromedp.Action[chromedp.Void]) {
			t.Helper()
			ask[chromedp.Void](t, s.browser, `window.sent = []; window.original = fetch; window.fetch = (path) => new Promise(() => sent.push(path)); void 0`)
			s.do(t, actions...)
			if got := ask[[]string](t, s.browser, `window.fetch = original; sent`); len(got) > 0 {
				t.Errorf("%s sent %q, want no request", what, got)
			}
		}
		s.startWorker(t)
		s.say(t, "refund 7,8")
		s.see(t, `Run refund with {"order": 7}?`)
		first := ask[[]float64](t, s.browser, center)
		s.click(t, "Approve")
		s.see(t, `Run refund with {"order": 8}?`)
		second := ask[[]float64](t, s.browser, center)
		ignores("Enter", chromedp.KeyEvent("\r"))
		ignores("another click in the same place", chromedp.MouseClickXY(first[0], first[1]))
		ignores("the second click of a double-click", chromedp.MouseClickXY(second[0], second[1], chromedp.ClickCount(2)))
		ask[chromedp.Void](t, s.browser, `document.getElementById("text").focus()`)
		ignores("a message during the question", chromedp.KeyEvent("hi\r"))

		s.click(t, "Reject")
		s.see(t, "Answer 2. The tool said: The user rejected the call.")
		s.click(t, "Send")
		s.see(t, "Answer 3. You said: hi")
	})
}

// TestAgentExampleRerunsALongChat reads and reruns a chat of seven turns as the guide describes.
func TestAgentExampleRerunsALongChat(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		approve := func() {
			t.Helper()
			for _, order := range []string{"7", "8"} {
				s.see(t, `Run refund with {"order": `+order)
				s.click(t, "Approve")
			}
		}
		worker := s.startWorker(t)
		for turn := range 5 {
			s.say(t, fmt.Sprint("message ", turn))
			s.see(t, fmt.Sprint("You said: message ", turn))
		}
		s.say(t, "refund 7,8")
		approve()
		s.see(t, "Answer 7. The tool said: Refunded order 8.")
		s.control(t, `{"pause_after": 10}`)
		s.say(t, "a b c d e f g")
		s.previews(t, "Answer 8. You said: a b c d e f")
		s.click(t, "Stop")
		s.say(t, "/end")
		s.see(t, "This chat has ended (completed).")

		id := s.chatID(t)
		type entry struct {
			Name  string
			Value json.RawMessage
		}
		var entries []entry
		must(t, json.Unmarshal([]byte(s.cli(t, "task", "steps", id, "-o", "json")), &entries))
		if !slices.ContainsFunc(entries, func(e entry) bool {
			return e.Name == "view" && strings.Contains(string(e.Value), "message 0") && strings.Contains(string(e.Value), "(Stopped.)")
		}) {
			t.Error("the checkpoint view lacks the first or the last turn")
		}
		s.rerun(t, id, "turn/5/0/model")
		approve()
		s.see(t, "This chat has ended (completed).")
		for _, text := range []string{"You said: message 0", "Answer 10. The tool said: Refunded order 8.", "(Stopped.)"} {
			s.see(t, text)
		}
		if got := refunds(t, worker, 4); !slices.Equal(got[:2], got[2:]) || got[0].key == got[1].key {
			t.Errorf("got the refunds %q, want one key for each order", got)
		}
	})
}

func TestAgentExampleIgnoresRepeatedRequests(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		// The worker starts last, so that no answer disables Send.
		ask[chromedp.Void](t, s.browser, `document.getElementById("text").value = "one";
			Promise.all([1, 2].map(() => document.getElementById("form").onsubmit(new Event("submit")))).then(() => {})`)
		s.say(t, "one") // the user means to repeat it
		ask[chromedp.Void](t, s.browser, `{
			const original = fetch;
			window.fetch = async (...request) => { window.fetch = original; await original(...request); throw new Error("The response was lost."); };
			document.getElementById("text").value = "two";
		}`)
		s.click(t, "Send")
		s.see(t, "The response was lost.")
		s.say(t, "two")
		s.say(t, "/end")
		var chats []struct{ ID string }
		must(t, json.Unmarshal([]byte(s.cli(t, "task", "list", "--queue", "chat", "-o", "json")), &chats))
		if len(chats) != 1 {
			t.Errorf("got the chats %v, want one", chats)
		}
		s.startWorker(t)
		s.see(t, "This chat has ended (completed).")
		s.shows(t, "one", "Answer 1. You said: one", "one", "Answer 2. You said: one", "two", "Answer 3. You said: two")

		_, ada := fetchAs(t, "ada", "POST", s.url+"/chats", `{"id": "1"}`)
		if _, bob := fetchAs(t, "bob", "POST", s.url+"/chats", `{"id": "1"}`); ada == bob {
			t.Errorf("two users with the same request ID both got %s, want a chat for each", ada)
		}
	})
}

func TestAgentExampleWorksInSevenTabs(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.say(t, "first")
		s.shows(t, "first", "Answer 1. You said: first")
		for range 6 {
			ask[chromedp.Void](t, s.browser, `void (window.tabs ??= []).unshift(open(location.href))`)
			s.until(t, "the chat in a new tab", `tabs[0].document.body?.innerText.includes("Answer 1.")`)
		}
		ask[chromedp.Void](t, s.browser, `tabs[0].document.getElementById("text").value = "second"; tabs[0].document.getElementById("form").requestSubmit()`)
		s.until(t, "the answer in the last tab", `tabs[0].document.body.innerText.includes("Answer 2.")`)
		ask[chromedp.Void](t, s.browser, `tabs.forEach((tab) => tab.close())`)
		s.shows(t, "first", "Answer 1. You said: first", "second", "Answer 2. You said: second")
	})
}

func TestAgentExampleStopsAnAnswerAndContinues(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.control(t, `{"pause_after": 3}`)
		s.say(t, "first")
		s.previews(t, "Answer 1. You")
		s.click(t, "Stop")
		s.shows(t, "first", "(Stopped.)")
		eventually.Within(t, waitTimeout, "the worker closes its request", func() bool { return s.model(t).Abandoned == 1 })

		s.control(t, `{"pause_after": null}`)
		s.say(t, "second")
		s.shows(t, "first", "(Stopped.)", "second", "Answer 2. You said: second")

		s.post(t, "stop", `{"turn": 1}`) // too late
		s.say(t, "third")
		s.see(t, "Answer 3. You said: third")
		s.quiet(t)
	})
}

func TestAgentExampleForgetsStepsButNotTheTranscript(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		var transcript []string
		for turn := range 11 {
			text := fmt.Sprint("message ", turn)
			s.say(t, text)
			transcript = append(transcript, text, fmt.Sprintf("Answer %d. You said: %s", turn+1, text))
			s.shows(t, transcript...)
		}
		var sent []string
		for _, message := range s.model(t).Requests[10].Messages {
			sent = append(sent, message.Content)
		}
		if want := transcript[:21]; !slices.Equal(sent, want) {
			t.Errorf("the model got %q, want %q", sent, want)
		}
		for _, entry := range s.journal(t, s.chatID(t)) {
			if !strings.HasPrefix(entry.Name, "turn/10/") && entry.Name != "turn/11/message" {
				t.Errorf("the entry %s was not forgotten", entry.Name)
			}
		}

		for turn := 11; turn < 26; turn++ {
			s.say(t, fmt.Sprint(turn, strings.Repeat("x", 3990)))
			s.see(t, fmt.Sprintf("Answer %d. You said: %d", turn+1, turn))
		}
		if got := s.model(t).Requests[25].Messages; len(got) != 23 || !strings.HasPrefix(got[0].Content, "14x") {
			t.Errorf("the model got %d messages from %.10q, want the 11 turns that fit, from 14, and the new message", len(got), got[0].Content)
		}
	})
}

func TestAgentExamplePageReloadsDuringAnAnswer(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.control(t, `{"pause_after": 6}`)
		text := "<b>é</b>\n\n" + hostile
		s.say(t, "hello")
		s.shows(t, "hello", "Answer 1. You said: hello")
		// The field cannot hold line breaks, which separate server-sent events.
		s.post(t, "message", `{"id": "1", "text": `+quote(text)+`}`)
		s.previews(t, "Answer 2. You said: <b>é</b>\n\n<img")
		s.do(t, chromedp.Reload())
		s.previews(t, "Answer 2. You said: <b>é</b>\n\n<img")
		s.control(t, `{"pause_after": 7}`)
		s.previews(t, "Answer 2. You said: <b>é</b>\n\n<img src=x")
		s.control(t, `{"pause_after": null}`)
		s.shows(t, "hello", "Answer 1. You said: hello", text, "Answer 2. You said: "+text)
		s.accessible(t)
		s.quiet(t)
	})
}

func TestAgentExampleRefusesAnotherUsersChat(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		_, created := fetchAs(t, "ada", "POST", s.url+"/chats", `{"id": "1"}`)
		var chat struct{ ID string }
		must(t, json.Unmarshal([]byte(created), &chat))
		info, err := s.client.Get(t.Context(), chat.ID)
		must(t, err)
		other := strings.TrimSpace(s.cli(t, "enqueue", "billing", "--label", "owner="+info.Labels["owner"]))
		routes := []struct{ method, path, body string }{
			{"GET", "/events", ""},
			{"POST", "/message", `{"id": "1", "text": "hello"}`},
			{"POST", "/approval", `{"call": "turn/0/0/call_1_0", "approved": true}`},
			{"POST", "/stop", `{"turn": 0}`},
		}
		expect := func(session, id string, want int) {
			t.Helper()
			for _, route := range routes {
				if got, text := fetchAs(t, session, route.method, s.url+"/chats/"+id+route.path, route.body); got != want {
					t.Errorf("%s of task %s as %q: got status %d (%s), want %d", route.path, id, session, got, text, want)
				}
			}
		}
		expect("bob", chat.ID, http.StatusNotFound)
		expect("", chat.ID, http.StatusUnauthorized)
		expect("ada", other, http.StatusNotFound)
		expect("ada", "00000000ZZZZZ", http.StatusNotFound)
		expect("ada", "nope", http.StatusNotFound)
		for _, route := range routes[1:] {
			for _, body := range []string{"{", "{}", `{"id": "1", "text": "", "call": "a", "approved": "no", "turn": "a"}`} {
				if got, _ := fetchAs(t, "ada", route.method, s.url+"/chats/"+chat.ID+route.path, body); got != http.StatusBadRequest {
					t.Errorf("%s with %s: got status %d, want 400", route.path, body, got)
				}
			}
		}
		if got := s.journal(t, chat.ID); len(got) != 0 {
			t.Errorf("refused requests left the entries %+v, want none", got)
		}
		s.do(t, chromedp.Navigate(s.url+"/?chat="+chat.ID))
		s.see(t, "This chat is not available.")

		expect("ada", chat.ID, http.StatusOK)
		s.cli(t, "task", "cancel", chat.ID)
		routes = routes[1:2]
		routes[0].body = `{"id": "2", "text": "hello"}`
		expect("ada", chat.ID, http.StatusConflict)
	})
}

func TestAgentExampleStoresALargeToolResultElsewhere(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.say(t, "list 100000 orders")
		s.see(t, "Answer 2. The tool said: The result is in the file ")
		name := regexp.MustCompile(`[0-9a-f]{64}`).FindString(s.text())
		data, err := os.ReadFile(filepath.Join(s.files, s.owner(t), name))
		must(t, err)
		var orders []struct{ Order int }
		must(t, json.Unmarshal(data, &orders))
		if len(orders) != 100000 || len(data) < 3<<20 {
			t.Errorf("the file has %d orders in %d bytes, want 100000 in at least 3 MiB", len(orders), len(data))
		}
	})
}

// TestAgentExamplePatchAppliesFromTheNextTurn deploys the example over a version without the step "audit", while a turn waits for an approval.
func TestAgentExamplePatchAppliesFromTheNextTurn(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		current := s.source
		s.source = withoutAudit(t, current)
		old := s.startWorker(t)
		s.say(t, "refund 7")
		s.see(t, "Run refund")
		must(t, old.Kill())

		s.source = current
		worker := s.startWorker(t)
		s.click(t, "Approve")
		s.see(t, "Answer 2. The tool said: Refunded order 7.")
		var want []string
		for turn := 1; turn < 7; turn++ { // the steps are forgotten after the fifth turn
			s.say(t, strings.Repeat("x", turn))
			s.see(t, fmt.Sprintf("Answer %d. You said: x", turn+2))
			want = append(want, fmt.Sprintf("audit: a message of %d characters", turn))
		}
		audits := func() []string { return regexp.MustCompile(`audit: .*`).FindAllString(worker.Stdout.String(), -1) }
		eventually.Within(t, waitTimeout, "the last audit", func() bool { return slices.Contains(audits(), want[5]) })
		if got := audits(); !slices.Equal(got, want) {
			t.Errorf("got the audits %q, want %q", got, want)
		}
	})
}

// withoutAudit returns a directory that is like source, except that its handler lacks the patch and its step.
func withoutAudit(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	entries, err := os.ReadDir(source)
	must(t, err)
	for _, entry := range entries {
		from, to := filepath.Join(source, entry.Name()), filepath.Join(dir, entry.Name())
		if entry.IsDir() {
			must(t, os.Symlink(from, to))
			continue
		}
		text, err := os.ReadFile(from)
		must(t, err)
		must(t, os.WriteFile(to, regexp.MustCompile(`.*\}/audit.*\n`).ReplaceAll(text, nil), 0o600))
	}
	return dir
}

func TestAgentExampleHoldsAllChatsAfterA429(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.control(t, `{"status": 429, "retry_after": "3600"}`)
		s.say(t, "first")
		var hold *client.Hold
		eventually.Within(t, waitTimeout, "a hold", func() bool {
			page, err := s.client.Queues().Keys(t.Context(), "model", client.KeyQuery{Only: "held"})
			must(t, err)
			for _, key := range page.Keys {
				hold = key.Hold
			}
			return hold != nil
		})
		if got := hold.Until.Sub(hold.SetAt).Round(time.Minute); got != time.Hour {
			t.Errorf("the hold lasts %v, want the hour of Retry-After", got)
		}
		s.control(t, `{"status": 200}`)
		s.do(t, chromedp.Navigate(s.url))
		s.say(t, "second")
		s.awaitExplanation(t, s.chatID(t), "429")
		if got := len(s.model(t).Requests); got != 1 {
			t.Errorf("the model got %d requests, want 1", got)
		}
		s.cli(t, "queue", "lift", "model", "--no-fair-key")
		s.see(t, "You said: second")
	})
}

func TestAgentExampleRateLimitCountsEachRequest(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		limitedAfter := func(want int) {
			t.Helper()
			eventually.Within(t, waitTimeout, "the permitted requests", func() bool { return len(s.model(t).Requests) >= want })
			s.awaitExplanation(t, s.chatID(t), "queue_rate")
			if got := len(s.model(t).Requests); got != want {
				t.Errorf("the model got %d requests, want %d", got, want)
			}
			s.control(t, `{"status": 200}`)
			s.cli(t, "queue", "set", "model", "--rate", "none")
		}
		s.startWorker(t)
		s.cli(t, "queue", "set", "model", "--rate", "1/h", "--rate-burst", "1")
		s.say(t, "list 1 order") // needs two requests
		limitedAfter(1)
		s.see(t, "Answer 2. The tool said: [")

		s.cli(t, "queue", "set", "model", "--rate", "1/h", "--rate-burst", "1")
		s.control(t, `{"status": 500}`)
		s.say(t, "hello") // needs a retry
		limitedAfter(3)
		s.see(t, "Answer 4. You said: hello")
	})
}

func TestAgentExampleContinuesAfterTheModelFails(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.control(t, `{"status": 500}`)
		s.say(t, "first")
		s.shows(t, "first", "(The model is not available.)")
		s.control(t, `{"status": 200}`)
		s.say(t, "second")
		s.shows(t, "first", "(The model is not available.)", "second", "Answer 4. You said: second")
	})
}

func TestAgentExampleUsesTheVendorsKeyOnlyWithItsURL(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		worker := s.startWorker(t)
		s.say(t, "first")
		s.see(t, "Answer 1. You said: first")
		must(t, worker.Kill())
		s.env = append(s.env, "OPENAI_BASE_URL="+s.modelURL+"/v1")
		s.startWorker(t)
		s.say(t, "second")
		s.see(t, "Answer 2. You said: second")
		for i, want := range []string{"Bearer none", "Bearer the-vendors-key"} {
			if got := s.model(t).Requests[i].Authorization; got != want {
				t.Errorf("request %d: got the authorization %q, want %q", i+1, got, want)
			}
		}
	})
}

func TestAgentExampleWorksBehindNginx(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		addr := reserve(t, 1)[0]
		runNginx(t, addr, "", fmt.Sprintf("server { listen %s; location / { proxy_pass %s; } }", addr, s.url))
		// Under a host name, plain HTTP is not a secure context.
		s.browser = open(t, chromedp.Flag("host-resolver-rules", "MAP chat.test 127.0.0.1"), chromedp.Flag("no-proxy-server", true))
		s.do(t, chromedp.Navigate("http://"+strings.Replace(addr, "127.0.0.1", "chat.test", 1)))
		s.startWorker(t)
		s.say(t, "hello")
		s.shows(t, "hello", "Answer 1. You said: hello")
	})
}

func TestAgentExampleLabelsEveryTaskWithItsOwner(t *testing.T) {
	inEachLanguage(t, 1, func(t *testing.T, s *chatSite) {
		s.startWorker(t)
		s.say(t, "hello")
		s.shows(t, "hello", "Answer 1. You said: hello")
		s.say(t, "/end")
		s.see(t, "This chat has ended (completed).")
		var owned []struct{ Kind string }
		listed := s.cli(t, "task", "list", "--state", "completed", "--where", "labels.owner == "+quote(s.owner(t)), "-o", "json")
		must(t, json.Unmarshal([]byte(listed), &owned))
		if len(owned) != 2 {
			t.Errorf("the owner's label selects %v, want the chat and its child", owned)
		}
	})
}
