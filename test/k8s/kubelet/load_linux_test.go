package kubelet

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// load makes plain HTTP calls to the Service during a test, and never retries them.
type load struct {
	cluster *cluster
	token   string
	trust   *tls.Config
	stop    context.CancelFunc
	callers sync.WaitGroup

	mu       sync.Mutex // guards the rest
	accepted map[string]bool
	failed   []string
	forgiven time.Time // calls that began before this time may fail
}

// startLoad starts four callers. Two open a connection for each call, and two reuse theirs.
func (c *cluster) startLoad() *load {
	c.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	l := &load{cluster: c, stop: stop, accepted: map[string]bool{}}
	l.token, l.trust = c.credentials()
	for caller := range 4 {
		l.callers.Go(func() { l.call(ctx, caller) })
	}
	c.t.Cleanup(l.end)
	return l
}

// callPause is the interval between a caller's calls. The load must be continuous, but need not be heavy.
const callPause = 20 * time.Millisecond

// call enqueues tasks until ctx is done. It finishes a call that is in progress.
func (l *load) call(ctx context.Context, caller int) {
	transport := &http.Transport{DialContext: l.cluster.dial, TLSClientConfig: l.trust, DisableKeepAlives: caller%2 == 0}
	defer transport.CloseIdleConnections()
	tick := time.NewTicker(callPause)
	defer tick.Stop()
	for number := 0; ; number++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		payload := fmt.Sprintf(`"%d/%d"`, caller, number)
		begun := time.Now()
		err := l.enqueue(transport, payload)
		l.mu.Lock()
		switch {
		case err == nil:
			l.accepted[payload] = true
		case begun.After(l.forgiven):
			l.failed = append(l.failed, fmt.Sprintf("%s, after %s, new connection %v: %v",
				begun.Format("15:04:05.000"), time.Since(begun).Round(time.Millisecond), transport.DisableKeepAlives, err))
		}
		l.mu.Unlock()
	}
}

// enqueue makes one call, and returns an error unless the task is accepted.
func (l *load) enqueue(transport http.RoundTripper, payload string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	body := `{"tasks": [{"queue": "default", "payload_json": ` + payload + `}]}`
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://rowlock."+l.cluster.namespace+".svc:7302/v1/tasks", bytes.NewReader([]byte(body)))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+l.token)
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return err
	}
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", answer.Status, text)
	}
	return nil
}

// end stops the callers.
func (l *load) end() {
	l.stop()
	l.callers.Wait()
}

// failures returns and clears the list of failed calls.
func (l *load) failures() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	failed := l.failed
	l.failed = nil
	return failed
}

// forgive ignores the failures of all calls that have begun so far, after an expected outage.
func (l *load) forgive() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed, l.forgiven = nil, time.Now()
}

// awaitProgress waits until several more calls have succeeded.
func (l *load) awaitProgress() {
	l.cluster.t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.accepted)
	}
	before := count()
	l.cluster.eventually("calls are answered", func() bool { return count() > before+8 })
}

// checkNoFailures fails the test if any call has failed since the last check.
func (l *load) checkNoFailures(during string) {
	l.cluster.t.Helper()
	l.awaitProgress()
	if failed := l.failures(); len(failed) > 0 {
		l.cluster.t.Errorf("%s: %d calls failed:\n%s", during, len(failed), strings.Join(failed[:min(len(failed), 10)], "\n"))
	}
}

// awaitAllHandled stops the load, and waits until every accepted task has run.
func (l *load) awaitAllHandled() {
	l.cluster.t.Helper()
	l.end()
	l.cluster.eventually("every accepted task has run", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		for payload := range l.accepted {
			if _, ok := l.cluster.handled.Load(payload); !ok {
				return false
			}
		}
		return true
	})
}
