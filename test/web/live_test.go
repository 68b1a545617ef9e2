package web

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/rowlock/rowlock/client"
)

// recovery is how long a page may take to follow the cluster on a busy machine. A live request that is mistaken for an expensive one
// rests for 30 s.
const recovery = 20 * time.Second

// seeSoon is like until, but fails the test if it takes longer than recovery.
func (b *browser) seeSoon(t *testing.T, what, expression string) {
	t.Helper()
	start := time.Now()
	b.until(t, what, expression)
	took := time.Since(start)
	t.Logf("%s: after %s", what, took)
	if took > recovery {
		t.Errorf("%s: took over %s", what, recovery)
	}
}

// TestPagesFollowTheCluster freezes the leader, and then the other member that does not serve the page.
func TestPagesFollowTheCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	must(t, c.Start(t.Context()))
	awaitHealthy(t, c)
	leaderID := call(t, http.MethodGet, "http://"+c.Members[0].HTTP+"/v1/status", "", "", "leader_id")
	leader := int(leaderID[1] - '1')
	survivor, other := c.Members[(leader+1)%3], (leader+2)%3
	signal := func(member int, s syscall.Signal) { must(t, c.Node(member).Signal(s)) }
	address := proxy(t, survivor.HTTP)
	b := open(t)
	b.do(t, chromedp.Navigate(address+"#/queues"))
	b.ready(t)
	call(t, http.MethodPost, address+"v1/tasks", "", `{"tasks": [{"queue": "invoices"}]}`, "")
	b.see(t, "invoices") // from the live stream

	signal(leader, syscall.SIGSTOP)
	defer signal(leader, syscall.SIGCONT)
	call(t, http.MethodPost, address+"v1/tasks", "", `{"tasks": [{"queue": "receipts"}]}`, "")
	b.seeSoon(t, "the new leader's data", `document.body.innerText.includes("receipts") && !document.querySelector(".outage")`)
	b.visit(t, "#/cluster")
	b.see(t, "Healthy")

	signal(other, syscall.SIGSTOP)
	defer signal(other, syscall.SIGCONT)
	const tags = `[...document.querySelectorAll(".member header")].map((h) => h.lastElementChild.innerText).sort().join()`
	const down = tags + ` === "No leader,Unreachable,Unreachable" && !document.querySelector(".members").innerText.includes("Leader")`
	b.seeSoon(t, "the members that are down", down)
	b.do(t, chromedp.Reload())
	b.seeSoon(t, "the same after a reload", down)
	b.see(t, "1 of 3 voters are available")
	b.inspect(t, "no-quorum")
	for command, want := range map[string]string{"cluster status": `\(voter\): it `, "doctor": `bad +member +n\d +n\d cannot reach it`} {
		cmd := exec.CommandContext(t.Context(), binary, strings.Fields(command)...)
		cmd.Env = append(os.Environ(), "ROWLOCK_ADDR="+survivor.API)
		if out, _ := cmd.CombinedOutput(); len(regexp.MustCompile(want).FindAll(out, -1)) != 2 { // the doctor exits with 1
			t.Errorf("rowlock %s does not name two members:\n%s", command, out)
		}
	}

	signal(leader, syscall.SIGCONT)
	signal(other, syscall.SIGCONT)
	b.seeSoon(t, "the recovery", tags+` === "Healthy,Healthy,Healthy" && !document.querySelector(".banner")`)
	must(t, c.Node((leader+1)%3).Kill())
	b.seeSoon(t, "no old verdicts", tags+` === "Unknown,Unknown,Unknown"`)
}

func TestEndedAlertIsNotFiring(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	t.Cleanup(hook.Close)
	_, err := s.client.Enqueue(t.Context(), args("send"), client.Queue("mail"))
	must(t, err)
	call(t, http.MethodPut, s.url+"v1/alerts/slow", "", `{"age_seconds": 10, "url": "`+hook.URL+`"}`, "")
	s.visit(t, "#/alerts")
	s.see(t, "Delivery failed")
	s.see(t, "Firing")
	s.cli(t, "queue", "purge", "mail", "--yes")
	s.see(t, "Ended, not delivered")
	s.gone(t, "Firing")
	s.inspect(t, "alert-ended")
	if out := s.cli(t, "alert", "list"); !strings.Contains(out, "ended, not delivered: mail") || strings.Contains(out, "fires") {
		t.Errorf("rowlock alert list:\n%s", out)
	}
	s.visit(t, "#/")
	s.see(t, "1 alert not delivered")
	s.quiet(t)
}

// loseRotations makes the page lose the responses to rotations while window.losing is set.
const loseRotations = `window.losing = true; window.realFetch ??= fetch; void (window.fetch = async (url, init) => {
	const response = await realFetch(url, init);
	if (losing && url.endsWith(":rotate")) throw new TypeError("lost");
	return response;
})`

// TestRotateOwnToken revokes the signed-in token by a rotation, with and without a response.
func TestRotateOwnToken(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	token := call(t, http.MethodPost, address+"v1/tokens", root, `{"name": "ada", "grants": [{"role": "admin"}]}`, "secret")
	b := signedIn(t, address, token)
	b.click(t, "Access")
	rotate := func() {
		b.click(t, "Rotate ada")
		b.until(t, "the overlap", `document.querySelector("dialog[open] select")`)
		ask[bool](t, b, `["input", "change"].every((type) =>
			Object.assign(document.querySelector("dialog select"), {value: "0"}).dispatchEvent(new Event(type, {bubbles: true})))`)
		b.confirm(t, "Rotate")
	}
	finish := func(probe string) {
		t.Helper()
		b.see(t, "shown only once")
		shown := ask[string](t, b, `document.querySelector("dialog[open] .secret code").innerText`)
		if shown == token {
			t.Errorf("%s: the old token is shown", probe)
		}
		token = shown
		call(t, http.MethodPost, address+"v1/tokens", token, `{"name": "`+probe+`", "grants": [{"role": "viewer"}]}`, "")
		b.see(t, probe) // the session continues behind the notice
		call(t, http.MethodDelete, address+"v1/tokens/"+probe, token, "", "")
		b.gone(t, probe)
		b.confirm(t, "Done")
		b.until(t, "no dialog", `!document.querySelector("dialog")`)
	}

	rotate()
	b.see(t, "shown only once")
	b.press(t, kb.Escape+kb.Escape+kb.Escape)
	b.until(t, "the secret after Escape", `document.querySelector("dialog[open] .secret")`)
	b.do(t, chromedp.Reload())
	finish("after-reload")

	ask[chromedp.Void](t, b, loseRotations)
	rotate()
	b.see(t, "Cannot reach the server")
	ask[bool](t, b, `window.losing = false`)
	b.confirm(t, "Rotate")
	finish("after-retry")

	ask[chromedp.Void](t, b, loseRotations)
	rotate()
	b.see(t, "Cannot reach the server")
	b.confirm(t, "Cancel")
	b.see(t, "did not confirm")
	b.inspect(t, "token-uncertain")
	finish("after-cancel")

	// The secret of another token survives the end of the session.
	b.click(t, "New token")
	b.fill(t, "Name", "shop")
	b.confirm(t, "Create")
	b.see(t, "shown only once")
	call(t, http.MethodDelete, address+"v1/tokens/ada", root, "", "")
	b.see(t, "Sign in to Rowlock")
	b.until(t, "the secret over the sign-in page", `document.querySelector("dialog[open] .secret")`)
}

func TestViewerSeesNoTextOfAnEndpoint(t *testing.T) {
	t.Parallel()
	address, root := secured(t)
	post := func(path, body, field string) string {
		return call(t, http.MethodPost, address+"v1/"+path, root, body, field)
	}
	b := signedIn(t, address, post("tokens", `{"name": "support", "grants": [{"role": "viewer"}]}`, "secret"))
	b.ready(t)
	post("tasks", `{"tasks": [{"queue": "hooks", "fair_key": "acme"}]}`, "")
	ask[chromedp.Void](t, b, `(async () => {
		const post = (path, body) => fetch("v1/" + path, {method: "POST", body: JSON.stringify(body),
			headers: {"Authorization": "Bearer `+root+`", "Content-Type": "application/json"}}).then((r) => r.json());
		const {session_id} = await post("sessions", {worker: {worker_id: "php-1", queues: [{queue: "hooks"}]}});
		const {tasks: [task]} = await post("sessions/" + session_id + ":lease", {});
		await post("tasks/" + task.id + ":snooze", {token: task.token, delay_seconds: 600, hold_key: {reason: "card 4242 declined"}});
	})()`)
	b.visit(t, "#/queues/hooks")
	b.see(t, "[redacted]")
	b.until(t, "no reason", `!document.body.innerHTML.includes("4242 declined")`)
}
