package alert

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/base/outbound"
)

const (
	// sendTimeout is how long a webhook has to respond.
	sendTimeout = 10 * time.Second

	// maxURLLength is the length limit of a webhook's URL.
	maxURLLength = 2048
)

// CheckURL validates a webhook URL. The error does not quote the URL, which may contain a secret.
func CheckURL(text string) error {
	parsed, err := url.Parse(text)
	isWebURL := err == nil && (parsed.Scheme == "http" || parsed.Scheme == "https")
	switch {
	case len(text) > maxURLLength:
		return fmt.Errorf("it has %d characters (limit %d): use a shorter URL",
			len(text), maxURLLength)
	case !isWebURL || parsed.Hostname() == "":
		return errors.New("want a URL such as https://hooks.example.com/path")
	}
	return nil
}

// message is the JSON body of a notification, which tells the receiver (the service behind an
// alert's webhook) how the alert's causes have changed. A cause is one condition of one queue,
// schedule or member. A cause fires until it is resolved. Before that, it may be "recovered": its
// condition no longer holds, but the alert has not resolved it yet.
type message struct {
	ID        string    `json:"id"` // unchanged when the notification is resent
	Alert     string    `json:"alert"`
	Status    string    `json:"status"` // firing, resolved or test
	ClusterID string    `json:"cluster_id"`
	At        time.Time `json:"at"`
	Causes    []Cause   `json:"causes"`
	Text      string    `json:"text"`
	// Resolved lists the causes that this message resolves. The status is resolved only if no other
	// cause remains.
	Resolved []Cause `json:"resolved,omitempty"`

	allCauses []Cause // includes the recovered and the resolved causes

	// dashboard is the URL to which the notification links, or empty; see Keeper.LinkTo.
	dashboard string
}

// The statuses of a notification.
const (
	statusFiring   = "firing"
	statusResolved = "resolved"
	test           = "test"
)

// buildMessages returns the webhook requests that deliver the record's undelivered notification.
// PagerDuty gets one request for each cause that is marked as New or Over. The other formats get
// one request for all causes.
func (r *Record) buildMessages(clusterID string, now time.Time) (messages []*message) {
	add := func(id string, causes ...Cause) {
		part := Record{Name: r.Name, Due: id, Causes: causes, dashboard: r.dashboard}
		status := statusFiring
		if len(part.Firing()) == 0 {
			status = statusResolved
		}
		messages = append(messages, part.buildMessage(status, clusterID, now))
	}

	onlySharedIncident := len(r.Causes) == 0 && r.Shared
	if r.Format != FormatPagerDuty && !onlySharedIncident {
		add(r.Due, r.Causes...)
	}
	for _, c := range r.Causes {
		if r.Format == FormatPagerDuty && (c.New || c.Over) {
			add(r.Due+"-"+digest(c.ID), c)
		}
	}

	// Version 0.4.0 reported all causes of an alert under one identity. If the receiver may still
	// have an open incident with that identity, an extra request resolves it.
	if r.Shared {
		add(r.Due+"-shared", Cause{Over: true, Since: now.Add(-ResolveDelay)})
	}
	return messages
}

// buildMessage builds a notification with the given status about the record's causes.
func (r *Record) buildMessage(status, clusterID string, now time.Time) *message {
	r = r.withLinks()
	m := &message{
		ID:        r.Due,
		Alert:     r.Name,
		Status:    status,
		ClusterID: clusterID,
		At:        now.UTC().Truncate(time.Second),
		Causes:    r.Firing(),
		dashboard: r.dashboard,
	}

	title := m.title()
	if status == test {
		m.Text = title + ": this is a test."
		return m
	}

	m.allCauses = r.Causes
	m.Resolved = filterCauses(r.Causes, func(c Cause) bool { return c.Over })
	if status == statusResolved && !slices.ContainsFunc(m.Resolved, isAcknowledged) {
		m.Text = title + " is over."
		return m
	}

	news := m.newsLines()
	known := m.sectionLines(" still fires:", m.knownCauses())
	m.Text = strings.Join(slices.Concat(news, known), "\n")

	// A recovered cause that the receiver already knows is left out of Causes, because its
	// condition no longer holds. If that would leave a firing alert without any cause, all causes
	// stay.
	holding := filterCauses(m.Causes, func(c Cause) bool { return c.New || !c.recovered })
	if len(holding) > 0 {
		m.Causes = holding
	}
	return m
}

func (m *message) title() string { return "Rowlock alert " + m.Alert }

// knownCauses returns the firing causes of which the receiver has already been told.
func (m *message) knownCauses() []Cause {
	isKnown := func(c Cause) bool { return !c.New && !c.Over && c.ID != test }
	return filterCauses(m.allCauses, isKnown)
}

// newsLines returns the lines about the causes that have begun or ended.
func (m *message) newsLines() []string {
	begun := filterCauses(m.Causes, func(c Cause) bool { return c.New })
	ended := filterCauses(m.Resolved, func(c Cause) bool { return !isAcknowledged(c) })
	acknowledged := filterCauses(m.Resolved, isAcknowledged)
	return slices.Concat(
		m.sectionLines(" fires:", begun),
		m.sectionLines(" no longer fires for:", ended),
		m.sectionLines(" is acknowledged, but the problem continues:", acknowledged),
	)
}

func isAcknowledged(c Cause) bool { return c.Acknowledgement != nil }

// sectionLines returns a heading and a line for each cause, or nothing if there is no cause.
func (m *message) sectionLines(heading string, causes []Cause) (lines []string) {
	if len(causes) > 0 {
		lines = append(lines, m.title()+heading)
	}
	for i := range causes {
		lines = append(lines, causes[i].listItem())
	}
	return lines
}

// listItem describes a cause as an item of a list.
func (c *Cause) listItem() string {
	// A cause counts as recovered when an evaluation no longer finds it. For these conditions, that
	// proves that the problem has ended. For any other condition, the value may just be unknown, so
	// the line does not say "ended".
	definite := []string{Schedule, Failing, Hung, BreakerOpen, FailedBatch, DeadLetters, omitted}

	switch {
	case c.Acknowledgement != nil: // the problem continues, so the line keeps its details
	case c.Over:
		return "- " + c.shortName()
	case c.recovered && slices.Contains(definite, c.Condition):
		return "- (ended) " + c.String() + c.detailsText()
	}
	return "- " + c.String() + c.detailsText()
}

// shortName identifies a cause in a notification, without its details.
func (c *Cause) shortName() string {
	switch {
	case c.isGroup():
		return "a group of causes in queue " + c.Queue
	case c.isSummary():
		return "further causes"
	}
	return strings.ReplaceAll(c.ID, "/", " ")
}

// newClient returns the HTTP client for webhooks. Only admins configure webhooks, but even they
// must not be able to use one to read from the server's network. The client therefore follows no
// redirects, and response bodies are never shown.
func newClient(credentials outbound.Credentials, dialer network.Network) *http.Client {
	check := func(to netip.Addr) error {
		if !mayCall(to) {
			return errors.New("the host resolves to a cloud metadata address or a non-unicast address")
		}
		return nil
	}
	config := outbound.Config{CheckAddress: check}
	if dialer != nil {
		config.Dial = dialer.Dial
	}

	refuseRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{
		Timeout:       sendTimeout,
		Transport:     credentials.Transport(config),
		CheckRedirect: refuseRedirect,
	}
}

// mayCall reports whether a webhook may use an address. It rejects non-unicast addresses, and the
// link-local and other ranges in which cloud metadata services provide credentials.
func mayCall(to netip.Addr) bool {
	to = to.Unmap()
	if to.IsLinkLocalUnicast() || to.IsMulticast() || to.IsUnspecified() {
		return false
	}

	// The metadata services of AWS over IPv6 and of Alibaba Cloud are outside the link-local
	// ranges.
	return !netip.MustParsePrefix("fd00:ec2::/32").Contains(to) &&
		!netip.MustParsePrefix("100.100.100.0/24").Contains(to)
}

// send delivers a notification. Its errors do not include the URL.
func (r *Record) send(ctx context.Context, sender *sender, notification *message) error {
	to, body, err := r.encode(notification)
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return errors.New("cannot send a request to its URL")
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "rowlock")

	response, err := sender.do(request, notification.ID, body)
	if err != nil {
		return outbound.Plain(err, sendTimeout)
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, 64<<10))

	code := response.StatusCode
	denied := code == http.StatusUnauthorized || code == http.StatusForbidden
	switch {
	case code/100 == 3:
		return fmt.Errorf(
			"the webhook returned %d: redirects are not followed, so use the final URL", code)
	case denied && sender.withholds(request.URL):
		return fmt.Errorf(
			"the webhook returned %d: no credentials were sent, because its URL is not in --alert-urls",
			code)
	case code/100 != 2:
		return fmt.Errorf("the webhook returned %d", code)
	}
	return nil
}
