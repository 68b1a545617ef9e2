package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/internal/test/cluster"
)

// onFollower starts a cluster, and returns a browser that shows the dashboard of a follower, and the index of the leader.
func onFollower(t *testing.T) (s *site, members *cluster.Cluster, leader int) {
	t.Helper()
	members = newCluster(t)
	must(t, members.Start(t.Context()))
	s = &site{browser: open(t), client: connect(t, members)}
	leader, err := members.Leader(t.Context(), members.AddrList())
	must(t, err)
	s.url = proxy(t, members.Members[(leader+1)%3].HTTP)
	s.do(t, chromedp.Navigate(s.url))
	s.ready(t)
	return s, members, leader
}

// insist submits the dialog until it closes, as a user does during an election.
func (b *browser) insist(t *testing.T) {
	t.Helper()
	b.until(t, "the end of the change", `(() => {
		const button = document.querySelector("dialog [type=submit]");
		button?.click();
		return !button;
	})()`)
}

func TestFiguresAfterAChangeOfLeader(t *testing.T) {
	t.Parallel()
	s, members, leader := onFollower(t)
	webhook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer webhook.Close()
	call(t, http.MethodPut, s.url+"v1/alerts/dead", "", `{"dead_letters": 0, "url": "`+webhook.URL+`"}`, "")
	call(t, http.MethodPost, s.url+"v1/tasks", "", `{"tasks": [{"queue": "mail"}, {"queue": "mail"}]}`, "")
	failNext(t, s.browser, "")
	s.visit(t, "#/alerts")
	s.see(t, "mail: 1 dead letter (fired")

	s.visit(t, "#/cluster")
	ask[chromedp.Void](t, s.browser, `{
		window.down = new Set();
		const note = () => document.querySelectorAll(".member.gone h2").forEach((name) => down.add(name.textContent));
		new MutationObserver(note).observe(document.body, {subtree: true, childList: true, attributes: true});
	}`)
	must(t, members.Node(leader).Kill())
	s.until(t, "a new leader, without the old one", `document.querySelector(".member:not(.gone) .tag.accent") && document.querySelector(".member.gone")`)
	if down := ask[string](t, s.browser, "[...down].join()"); down != members.Members[leader].ID {
		t.Errorf("the page showed %q as unreachable, want only the old leader %s", down, members.Members[leader].ID)
	}
	s.inspect(t, "new-leader")

	s.visit(t, "#/workers")
	s.see(t, "1 of 1") // every member counts attempts
	s.see(t, "or since the leader restarted if that is later. The earliest count began")
	s.inspect(t, "workers-new-leader")

	failNext(t, s.browser, "")
	s.visit(t, "#/alerts")
	s.see(t, "mail: 2 dead letters (fired")
}

// TestFormsSurviveTheLeader loses the response to a change, kills the leader, and submits other values.
func TestFormsSurviveTheLeader(t *testing.T) {
	t.Parallel()

	t.Run("settings", func(t *testing.T) {
		s, members, leader := onFollower(t)
		queue := editables(s.url)[0]
		s.store(t, queue, "7", "")
		s.edit(t, queue, "21")
		s.saveWithoutResponse(t, queue.kind)
		must(t, members.Node(leader).Kill())
		s.fill(t, queue.label, "7")
		s.insist(t)
		s.see(t, "Saved mail")
		s.expectNumber(t, queue, "7")
	})

	t.Run("repair", func(t *testing.T) {
		s, members, leader := onFollower(t)
		call(t, http.MethodPost, s.url+"v1/workflows", "", `{"tasks": [
			{"ref": "send", "queue": "mail"},
			{"ref": "remind", "queue": "mail", "dependencies": [{"ref": "send"}]}]}`, "")
		id := failNext(t, s.browser, "")
		s.openForm(t, "#/tasks/"+id, "Edit and run")
		s.see(t, "Then run 1 dependent step")
		s.fill(t, "Payload", "lost")
		s.loseResponse(t, http.MethodPost, ":correct")
		s.confirm(t, "Run again")
		s.see(t, "a proxy returned status 504")
		must(t, members.Node(leader).Kill())
		s.fill(t, "Payload", "final")
		s.insist(t)
		s.expectPayload(t, id, "final")
		s.expectAPI(t, "queues/mail", "[r.queue.pending, r.queue.blocked, r.queue.dead_letter]", "1,1,0")
	})
}
