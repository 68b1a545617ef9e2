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
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/base/outbound"
)

const (
	// sendTimeout is how long a webhook has to respond.
	sendTimeout = 10 * time.Second
	maxURL      = 2048
)

// CheckURL validates a webhook URL. The error does not quote the URL, which may contain a secret.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case len(text) > maxURL:
		return fmt.Errorf("it has %d characters (limit %d): use a shorter URL", len(text), maxURL)
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return errors.New("want a URL such as https://hooks.example.com/path")
	}
	return nil
}

// message is the JSON body of a notification.
type message struct {
	ID        string    `json:"id"` // unchanged when the notification is resent
	Alert     string    `json:"alert"`
	Status    string    `json:"status"` // firing, resolved or test
	ClusterID string    `json:"cluster_id"`
	At        time.Time `json:"at"`
	Causes    []Cause   `json:"causes"`
	Text      string    `json:"text"`
	// Resolved lists the causes that this message resolves. The status is resolved only if no other cause remains.
	Resolved []Cause `json:"resolved,omitempty"`

	all []Cause // includes the recovered and the resolved causes
}

// The statuses of a notification.
const (
	firing   = "firing"
	resolved = "resolved"
	test     = "test"
)

// messages returns the requests of the notification that is due. PagerDuty takes one for each change.
func (r *Record) messages(clusterID string, now time.Time) (list []*message) {
	add := func(id string, causes ...Cause) {
		part, status := Record{Name: r.Name, Due: id, Causes: causes}, firing
		if len(part.Firing()) == 0 {
			status = resolved
		}
		list = append(list, part.message(status, clusterID, now))
	}
	if r.Format != FormatPagerDuty && (len(r.Causes) > 0 || !r.Shared) {
		add(r.Due, r.Causes...)
	}
	for _, c := range r.Causes {
		if r.Format == FormatPagerDuty && (c.New || c.Over) {
			add(r.Due+"-"+digest(c.ID), c)
		}
	}
	if r.Shared {
		add(r.Due+"-shared", Cause{Over: true, Since: now.Add(-resolveDelay)})
	}
	return list
}

func (r *Record) message(status, clusterID string, now time.Time) *message {
	m := &message{ID: r.Due, Alert: r.Name, Status: status, ClusterID: clusterID, At: now.UTC().Truncate(time.Second), Causes: r.Firing()}
	title := "Rowlock alert " + r.Name
	if status == test {
		m.Text = title + ": this is a test."
		return m
	}
	m.all, m.Resolved = r.Causes, filter(r.Causes, func(c Cause) bool { return c.Over })
	if status == resolved {
		m.Text = title + " is over."
		return m
	}
	var lines []string
	section := func(heading string, causes []Cause) {
		for i, c := range causes {
			if i == 0 {
				lines = append(lines, title+heading)
			}
			switch {
			case c.Over:
				lines = append(lines, "- "+strings.ReplaceAll(c.ID, "/", " "))
			case c.recovered && c.Condition == Schedule: // other conditions may only be unknown
				lines = append(lines, "- (ended) "+c.String())
			default:
				lines = append(lines, "- "+c.String())
			}
		}
	}
	section(" fires:", filter(m.Causes, func(c Cause) bool { return c.New }))
	section(" no longer fires for:", m.Resolved)
	section(" still fires:", filter(m.Causes, func(c Cause) bool { return !c.New }))
	m.Text = strings.Join(lines, "\n")
	// Causes omits the recovered causes that the receiver knows, but is never empty while the alert fires.
	if holding := filter(m.Causes, func(c Cause) bool { return c.New || !c.recovered }); len(holding) > 0 {
		m.Causes = holding
	}
	return m
}

// newClient returns the HTTP client for webhooks. Only admins configure webhooks, but even they must not be able to use one to read from
// the server's network. The client therefore follows no redirects, and response bodies are never shown.
func newClient(credentials outbound.Credentials, n network.Network) *http.Client {
	check := func(to netip.Addr) error {
		if !mayCall(to) {
			return errors.New("the host resolves to a cloud metadata address or a non-unicast address")
		}
		return nil
	}
	config := outbound.Config{CheckAddress: check}
	if n != nil {
		config.Dial = n.Dial
	}
	return &http.Client{
		Timeout:       sendTimeout,
		Transport:     credentials.Transport(config),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// mayCall reports whether a webhook may use an address. It rejects non-unicast addresses, and the link-local and other ranges in which
// cloud metadata services provide credentials.
func mayCall(to netip.Addr) bool {
	to = to.Unmap()
	return !to.IsLinkLocalUnicast() && !to.IsMulticast() && !to.IsUnspecified() &&
		!netip.MustParsePrefix("fd00:ec2::/32").Contains(to) && !netip.MustParsePrefix("100.100.100.0/24").Contains(to)
}

// send delivers a notification. Its errors do not include the URL.
func (r *Record) send(ctx context.Context, s *sender, m *message) error {
	to, text, err := r.encode(m)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(text))
	if err != nil {
		return errors.New("cannot send a request to its URL")
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "rowlock")
	response, err := s.do(request, m.ID, text)
	if err != nil {
		return outbound.WithoutURL(err)
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, 64<<10))
	switch {
	case response.StatusCode/100 == 3:
		return fmt.Errorf("the webhook returned %d: redirects are not followed, so use the final URL", response.StatusCode)
	case (response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden) && s.withholds(request.URL):
		return fmt.Errorf("the webhook returned %d: no credentials were sent, because its URL is not in --alert-urls", response.StatusCode)
	case response.StatusCode/100 != 2:
		return fmt.Errorf("the webhook returned %d", response.StatusCode)
	}
	return nil
}
