package alert

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"time"
)

// The formats of notifications.
const (
	FormatJSON         = "json"
	FormatSlack        = "slack"
	FormatAlertmanager = "alertmanager" // POST /api/v2/alerts
	FormatPagerDuty    = "pagerduty"    // Events API v2
)

// Formats lists the formats.
var Formats = []string{FormatJSON, FormatSlack, FormatAlertmanager, FormatPagerDuty}

const (
	// Alertmanager forgets an alert at its end time and when it restarts, so a firing alert is sent again every repeatEvery. It ends
	// firingFor after the last message, which outlasts elections and retries, and ends an alert that was deleted while it fired.
	repeatEvery, firingFor = time.Minute, 15 * time.Minute
	// testFor is how long a test alert fires in Alertmanager. It exceeds the default group_wait, so that receivers are notified.
	testFor = 2 * time.Minute
	// maxSummary is PagerDuty's limit, in bytes.
	maxSummary = 1024
	// routingKey is the URL parameter that holds a PagerDuty integration key. As part of the URL, it is never displayed.
	routingKey = "routing_key"
)

// CheckFormat returns an error if the URL lacks something that the format needs. The error does not quote the URL.
func (r *Record) CheckFormat() error {
	if _, key := splitRoutingKey(r.URL); r.Format == FormatPagerDuty && key == "" {
		return errors.New("the format pagerduty needs the integration key: https://events.pagerduty.com/v2/enqueue?routing_key=KEY")
	}
	return nil
}

func splitRoutingKey(text string) (rest, key string) {
	u, err := url.Parse(text)
	if err != nil {
		return text, ""
	}
	query := u.Query()
	key = query.Get(routingKey)
	query.Del(routingKey)
	u.RawQuery = query.Encode()
	return u.String(), key
}

// encode returns the URL and the body of a notification.
func (r *Record) encode(m *message) (to string, body []byte, err error) {
	to = r.URL
	var content any = m
	switch r.Format {
	case FormatSlack:
		content = map[string]string{"text": m.Text}
	case FormatAlertmanager:
		content = m.alertmanager()
	case FormatPagerDuty:
		var key string
		to, key = splitRoutingKey(r.URL)
		content = m.pagerDuty(key)
	}
	body, err = json.Marshal(content)
	return to, body, err
}

// summary returns the start of the text as one line.
func (m *message) summary() string {
	text := strings.Join(strings.Fields(strings.ReplaceAll(m.Text, "\n- ", " ")), " ")
	return strings.ToValidUTF8(text[:min(len(text), maxSummary)], "")
}

// alertmanager returns one alert, whose labels do not depend on the causes, so that later messages update and resolve it. The start time
// is always set, because Alertmanager would otherwise use the end time.
func (m *message) alertmanager() any {
	labels := map[string]string{"alertname": "RowlockAlert", "alert": m.Alert, "cluster_id": m.ClusterID, "severity": "warning"}
	start, end := m.At, m.At
	switch m.Status {
	case firing:
		end = end.Add(firingFor)
	case test:
		labels["test"], end = "true", end.Add(testFor)
	}
	for i := range m.Causes {
		if since := cmp.Or(m.Causes[i].Since, start); since.Before(start) && m.Status == firing {
			start = since
		}
	}
	return []map[string]any{{
		"labels": labels, "annotations": map[string]string{"summary": m.summary(), "description": m.Text}, "startsAt": start, "endsAt": end,
	}}
}

// pagerDuty returns an event. A test has its own key, so that it does not affect a real incident.
func (m *message) pagerDuty(key string) any {
	event := map[string]any{routingKey: key, "event_action": "resolve", "dedup_key": "rowlock/" + m.ClusterID + "/" + m.Alert}
	if m.Status == resolved {
		return event
	}
	severity := "error"
	if m.Status == test {
		event["dedup_key"], severity = "rowlock/"+m.ClusterID+"/"+m.Alert+"/test", "info"
	}
	event["event_action"] = "trigger"
	event["payload"] = map[string]any{
		"summary": m.summary(), "source": "rowlock " + m.ClusterID, "severity": severity, "timestamp": m.At,
		"custom_details": map[string]any{"alert": m.Alert, "causes": m.Causes},
	}
	return event
}
