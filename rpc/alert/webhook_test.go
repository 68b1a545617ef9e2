package alert

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// TestMayCall only classifies addresses. It sends no request.
func TestMayCall(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1": true, "10.1.2.3": true, "192.0.2.1": true, "::1": true, "2001:db8::1": true,
		"169.254.7.7": false, "::ffff:169.254.7.7": false, "fe80::7": false, "0.0.0.0": false, "::": false, "224.0.0.7": false, "fd00:ec2::7": false,
	} {
		if got := mayCall(netip.MustParseAddr(address)); got != want {
			t.Errorf("%s: %t, want %t", address, got, want)
		}
	}
}

func TestCheckURL(t *testing.T) {
	for text, want := range map[string]bool{
		"https://hooks.example.com/secret": true, "http://127.0.0.1:8080": true,
		"": false, "hooks.example.com/secret": false, "file:///secret": false, "https:///secret": false, "https://a b/secret": false,
		"https://a/secret" + strings.Repeat("b", maxURLLength): false,
	} {
		if err := CheckURL(text); (err == nil) != want {
			t.Errorf("%.60q: %v", text, err)
		} else if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("%.60q is repeated: %v", text, err)
		}
	}
}

// TestSendFormatsAndErrors checks the body of each format, that errors omit the URL's secret, and that redirects are not followed.
func TestSendFormatsAndErrors(t *testing.T) {
	var paths []string
	var body map[string]any
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		paths = append(paths, r.URL.Path)
		body = nil
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		switch r.URL.Path {
		case "/secret/moved":
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		case "/secret/broken":
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer server.Close()
	held, err := net.Dial("tcp", server.Listener.Addr().String()) // its local port has no listener, and stays reserved
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	r := Record{Name: "a", Due: "a-1", Causes: []Cause{{Queue: "mail", Condition: DeadLetters, Value: 3, New: true}}}
	send := func(url, format string) error {
		r.URL, r.Format = url, format
		return r.send(t.Context(), newSender(Credentials{}, nil), r.buildMessage(statusFiring, "c", time.Unix(1_800_000_000, 0)))
	}
	if err := send(server.URL+"/secret", FormatJSON); err != nil || body["id"] != "a-1" || body["status"] != "firing" || len(body["causes"].([]any)) != 1 {
		t.Errorf("%v: %v", err, body)
	}
	if err := send(server.URL+"/secret", FormatSlack); err != nil || len(body) != 1 || body["text"] != "Rowlock alert a fires:\n- mail: 3 dead letters" {
		t.Errorf("%v: %v", err, body)
	}
	for url, want := range map[string]string{
		server.URL + "/secret/moved": "redirects are not followed", server.URL + "/secret/broken": "returned 502", "http://" + held.LocalAddr().String() + "/secret": "connection refused",
	} {
		err := send(url, FormatJSON)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "dial tcp") {
			t.Errorf("%s: %v, want %q", url, err, want)
		}
	}
	for _, path := range paths {
		if path == "/elsewhere" {
			t.Error("a redirect was followed")
		}
	}
}

func TestSendThroughProxy(t *testing.T) {
	requests := make(chan string, 2)
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r.RequestURI }))
	defer proxy.Close()
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "other.test")
	send := func(host string) (url string, err error) {
		r := Record{Name: "a", URL: strings.Replace(proxy.URL, "127.0.0.1", host, 1) + "/hook"}
		return r.URL, r.send(t.Context(), newSender(Credentials{}, nil), r.buildMessage(statusFiring, "c", time.Now()))
	}
	// Only the lower-case spelling is exempt from proxies. A request to a proxy has the whole URL as its target.
	url, err := send("LOCALHOST")
	if err != nil {
		t.Fatal(err)
	}
	if got := <-requests; got != url {
		t.Errorf("the request's target is %q, want %q", got, url)
	}
	if _, err := send("0.0.0.0"); err == nil || !strings.Contains(err.Error(), "non-unicast") || len(requests) > 0 {
		t.Errorf("a forbidden address was passed to the proxy: %v", err)
	}
}

func TestEndedQueueWarningsAreMarked(t *testing.T) {
	for _, condition := range []string{Failing, Hung, BreakerOpen, FailedBatch, DeadLetters} {
		ended := Cause{ID: condition + "/a", Queue: "a", Condition: condition}
		current := Cause{ID: condition + "/b", Queue: "b", Condition: condition}
		r := Record{Causes: []Cause{ended, current}}
		text := r.forNotification([]Cause{current}).buildMessage(statusFiring, "", time.Time{}).Text
		if !strings.Contains(text, "- (ended) a:") || !strings.Contains(text, "- b:") {
			t.Errorf("%s: got %q, want only queue a marked as ended", condition, text)
		}
	}
}
