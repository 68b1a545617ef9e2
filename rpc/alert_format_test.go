package rpc

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestAlertIsRepeatedForAlertmanager checks that a firing alert is sent once a minute, so that it never reaches its end time.
func TestAlertIsRepeatedForAlertmanager(t *testing.T) {
	var ahead, got atomic.Int64
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	m := start(t, func(_ *raftfsm.Config, c *Config) { c.Now, c.alertInterval = now, time.Hour })
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var alerts []struct{ EndsAt time.Time }
		if err := json.NewDecoder(r.Body).Decode(&alerts); err != nil || len(alerts) != 1 || alerts[0].EndsAt.Sub(now()) < 5*time.Minute {
			t.Errorf("got %+v and %v, want one alert that ends later", alerts, err)
		}
		got.Add(1)
	}))
	defer hook.Close()
	dead := uint64(0)
	put := &pb.PutAlertRequest{Name: "a", Queues: []string{"mail"}, DeadLetters: &dead, Format: "alertmanager", Url: hook.URL}
	if _, err := pb.NewAlertServiceClient(m.conn).PutAlert(m.ctx(), put); err != nil {
		t.Fatal(err)
	}
	m.deadLetter("mail", m.session("mail"), "x")
	for want := int64(1); want <= 3; want++ {
		m.server.alerts.Look(t.Context())
		m.server.alerts.Look(t.Context())
		if got.Load() != want {
			t.Fatalf("got %d messages, want %d", got.Load(), want)
		}
		ahead.Add(int64(time.Minute + time.Second))
	}
}
