package alert

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/excerpt"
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
	// firingFor is how long Alertmanager keeps an alert firing after the last message. It is long
	// enough to cover elections and retries.
	firingFor = 15 * time.Minute
	// testFor is how long a test alert fires in Alertmanager. It exceeds the default group_wait, so
	// that receivers are notified.
	testFor = 2 * time.Minute
	// maxSummary and maxKey are PagerDuty's limits, in bytes.
	maxSummary, maxKey = 1024, 255
	// routingKey is the URL parameter that holds a PagerDuty integration key. As part of the URL,
	// it is never displayed.
	routingKey = "routing_key"
)

// CheckFormat returns an error if the URL lacks something that the format needs. The error does not
// quote the URL.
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
		content = map[string]string{"text": m.slack()}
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

// summary returns the start of a text's first line.
func summary(text string) string {
	text, _, _ = strings.Cut(text, "\n")
	return excerpt.Head(text, maxSummary)
}

// alertmanager returns an alert for each cause. The start time is always set, because Alertmanager
// would otherwise use the end time.
func (m *message) alertmanager() (alerts []any) {
	add := func(labels map[string]string, text, link string, start, end time.Time) {
		maps.DeleteFunc(labels, func(_, value string) bool { return value == "" })
		maps.Copy(labels, map[string]string{"alertname": "RowlockAlert", "alert": m.Alert, "cluster_id": m.ClusterID, "severity": "warning"})
		if start.After(end) {
			start = end
		}
		alert := map[string]any{
			"labels": labels, "annotations": map[string]string{"summary": summary(text), "description": text}, "startsAt": start, "endsAt": end,
		}
		if m.dashboard != "" {
			alert["generatorURL"] = link
		}
		alerts = append(alerts, alert)
	}
	if m.Status == test {
		add(map[string]string{"test": "true"}, m.Text, m.dashboard, m.At, m.At.Add(testFor))
	}
	for _, c := range m.allCauses {
		text := m.Text
		end := m.At.Add(firingFor)
		if c.ID != "" {
			text = c.String() + c.detailsText()
		}
		if c.Over { // Alertmanager keeps the old end time unless the new one has passed on its own clock
			end = m.At.Add(-ResolveDelay)
		}
		add(map[string]string{"cause": c.ID, "queue": c.Queue, "schedule": c.Schedule}, text, c.Link, c.Since, end)
	}
	return alerts
}

// pagerDuty returns the event of a test, or of a message with one cause.
func (m *message) pagerDuty(key string) any {
	id := test
	text := m.Text
	severity := "info"
	if m.Status != test {
		id = m.allCauses[0].ID
		text = m.allCauses[0].String()
		severity = "error"
	}
	incident := path.Join("rowlock", m.ClusterID, m.Alert, id)
	if len(incident) > maxKey {
		incident = path.Join("rowlock", m.ClusterID, m.Alert, digest(id))
	}
	event := map[string]any{routingKey: key, "event_action": "resolve", "dedup_key": incident}
	if m.Status == statusResolved {
		return event
	}
	event["event_action"] = "trigger"
	if m.Status != test && m.dashboard != "" {
		event["links"] = []any{map[string]string{"href": m.allCauses[0].Link, "text": "Rowlock dashboard"}}
	}
	event["payload"] = map[string]any{
		"summary": summary(text), "source": "rowlock " + m.ClusterID, "severity": severity, "timestamp": m.At,
		"custom_details": map[string]any{"alert": m.Alert, "causes": m.Causes},
	}
	return event
}

// digest returns a short substitute for the ID of a cause.
func digest(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:12])
}
