package statefulset

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/internal/kubeapi"
	"github.com/rowlock/rowlock/raftfsm"
)

// moment is the state of the cluster and the API server for a number of checks.
type moment struct {
	checks             int
	spare, leaderless  bool
	code               int
	replicas           int
	revision, metadata string
}

func (m *moment) Status() raftfsm.Status {
	if m.leaderless {
		return raftfsm.Status{NodeID: "r-2"}
	}
	return raftfsm.Status{NodeID: "r-2", LeaderID: "r-1"}
}

func (m *moment) CheckQuorumWithoutSelf(context.Context) error {
	if m.spare {
		return nil
	}
	return raftfsm.ErrMajority
}

// servedSet returns a Set whose API server responds with the current moment.
func servedSet(t *testing.T, current *atomic.Pointer[moment]) *Set {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		m := current.Load()
		w.WriteHeader(max(m.code, http.StatusOK))
		fmt.Fprintf(w, `{"kind":"StatefulSet","metadata":{%s},"spec":{"replicas":%d},"status":{"updateRevision":%q}}`,
			m.metadata, m.replicas, m.revision)
	}))
	t.Cleanup(server.Close)
	account := t.TempDir()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, text := range map[string][]byte{"token": []byte("secret"), "ca.crt": ca} {
		if err := os.WriteFile(filepath.Join(account, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &Set{Namespace: "ns", Name: "r", api: &kubeapi.Client{Server: server.URL, Account: account, Timeout: requestTimeout}}
}

// TestHold checks that a pod of revision "old" keeps running at every check of a case except the last.
func TestHold(t *testing.T) {
	t.Parallel()
	rollout := moment{checks: 3, replicas: 3, revision: "new"}
	stopped := moment{checks: 1, revision: "new"}
	spare := func(checks int) moment { return moment{checks: checks, spare: true, replicas: 3, revision: "new"} }
	leaderless := func(checks int) moment { return moment{checks: checks, leaderless: true, replicas: 3, revision: "new"} }
	with := func(metadata string) moment {
		return moment{checks: 1, replicas: 3, revision: "new", metadata: metadata}
	}
	for name, moments := range map[string][]moment{
		"the others are healthy":      {spare(1)},
		"deleted by hand":             {{checks: 1, replicas: 3, revision: "old"}},
		"the other member returns":    {rollout, spare(settledChecks)},
		"the other member crashes":    {rollout, spare(settledChecks - 1), rollout, spare(settledChecks)},
		"an election, then no quorum": {leaderless(leaderlessChecks - 1), rollout, leaderless(leaderlessChecks)},
		"rolled back":                 {rollout, {checks: 3, replicas: 3, revision: "old"}, stopped},
		"scaled away":                 {rollout, {checks: 1, replicas: 2, revision: "new"}},
		"being deleted":               {rollout, with(`"deletionTimestamp":"2026-01-01T00:00:00Z"`)},
		"uninstalled":                 {rollout, {checks: 1, code: http.StatusNotFound}},
		"its account is deleted":      {rollout, {checks: 1, code: http.StatusUnauthorized}},
		"the API server fails":        {{checks: 2, code: http.StatusServiceUnavailable}, {checks: 2, code: http.StatusTooManyRequests}, stopped},
		"forced": {
			with(`"annotations":{"rowlock/force-rollout":"earlier"}`), with(`"annotations":{"rowlock/force-rollout":"new"}`),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var current atomic.Pointer[moment]
			h := hold{set: servedSet(t, &current), revision: "old"}
			for i, m := range moments {
				current.Store(&m)
				h.voter = &m
				for n := 1; n <= m.checks; n++ {
					last := i == len(moments)-1 && n == m.checks
					if reason := h.check(t.Context()); (reason == nil) != last {
						t.Fatalf("check %d of %+v: got the reason %v, want to stop: %t", n, m, reason, last)
					}
				}
			}
		})
	}
}
