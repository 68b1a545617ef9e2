//go:build system

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

const ignoredSettings = "ignored queue settings"

// checkClientSettings checks that no queue setting of the Go client is lost silently in a cluster of a released version.
func (c *testCluster) checkClientSettings(level uint32) {
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	api, err := client.New(client.Config{Addrs: c.Addrs(), Logger: logger})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, settings := range []client.QueueSettings{{Fairness: client.FairnessTime}, {BegunFirst: true}} {
		_, err := api.Queues().Set(c.t.Context(), "by-client", settings)
		if refused := strings.Contains(fmt.Sprint(err), "upgrade all servers"); refused != (level < protocol.LevelFairTime) {
			c.t.Errorf("%+v at level %d: got %v", settings, level, err)
		}
	}
	if _, err := api.Queues().Set(c.t.Context(), "by-client", client.QueueSettings{DeadLetterRetention: time.Hour, KeepStepValues: true}); err != nil {
		c.t.Errorf("released settings: %v", err)
	}
	c.checkLevel12Requests(api, level)
	api.Close()
	for _, word := range []string{ignoredSettings, "dead_letter_retention_seconds", "keep_step_values"} {
		if strings.Contains(log.String(), word) != (level < protocol.LevelStepValues) {
			c.t.Errorf("%q at level %d: the client logged %q", word, level, log.String())
		}
	}
}

// checkLevel12Requests checks that the client refuses the setting and the options of level 12 below that level.
func (c *testCluster) checkLevel12Requests(api *client.Client, level uint32) {
	ctx := c.t.Context()
	job := client.Raw("job", nil)
	errs := map[string]error{}
	_, errs["Breaker"] = api.Queues().Set(ctx, "by-client", client.QueueSettings{Breaker: client.BreakerKind})
	_, errs["GiveUpAfter"] = api.Enqueue(ctx, job, client.Queue("by-client"), client.GiveUpAfter(time.Hour))
	_, errs["Cost"] = api.Enqueue(ctx, job, client.Queue("by-client"), client.Cost(2))
	_, errs["KeepDependencies"] = api.Operations().Start(ctx, client.RetryAction, client.Selection{Queue: "by-client", KeepDependencies: true})
	for name, err := range errs {
		if refused := strings.Contains(fmt.Sprint(err), "requires feature level 12"); refused != (level < 12) {
			c.t.Errorf("%s at level %d: got %v", name, level, err)
		}
	}
}

// checkForwardedSettings is checkClientSettings for HTTP requests to member 0, which alone has been upgraded.
func (c *testCluster) checkForwardedSettings(level uint32) {
	for settings, required := range map[string]uint32{
		`{"fairness":"time"}`:  protocol.LevelFairTime,
		`{"begun_first":true}`: protocol.LevelBegunFirst,
		`{"breaker":"key"}`:    protocol.LevelBreakers,
	} {
		got := c.postQueue(`{"settings":` + settings + `}`)
		if strings.Contains(got, "feature_level") != (level < required) {
			c.t.Errorf("%s at level %d: got %s", settings, level, got)
		}
	}
	got := c.postQueue(`{"settings":{"keep_step_values":true}}`)
	if level < protocol.LevelStepValues {
		if !strings.Contains(got, "feature_level") { // it refuses if it has become the leader
			cluster.Eventually(c.t, "a warning", func(context.Context) (bool, error) {
				return strings.Contains(c.Logs(), ignoredSettings), nil
			})
		}
		return
	}

	// A program can send back all the settings that it has read.
	var read struct {
		Queue struct{ Settings map[string]any }
	}
	if err := json.Unmarshal([]byte(got), &read); err != nil {
		c.t.Fatal(err)
	}
	settings := read.Queue.Settings
	body, _ := json.Marshal(map[string]any{"settings": settings, "fields": slices.Collect(maps.Keys(settings))})
	if got := c.postQueue(string(body)); !strings.Contains(got, `"keep_step_values":true`) {
		c.t.Errorf("%s: got %s", body, got)
	}
}

// postQueue sends a SetQueue request to member 0, and returns the response.
func (c *testCluster) postQueue(body string) string {
	resp, err := http.Post("http://"+c.Members[0].HTTP+"/v1/queues/forwarded", "application/json", strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return string(text)
}
