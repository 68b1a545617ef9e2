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
}

// The statuses of a notification.
const (
	firing   = "firing"
	resolved = "resolved"
	test     = "test"
)

func (r *Record) message(status, clusterID string, now time.Time) *message {
	m := &message{ID: r.Due, Alert: r.Name, Status: status, ClusterID: clusterID, At: now.UTC().Truncate(time.Second), Causes: r.Causes}
	switch status {
	case firing:
		lines := []string{"Rowlock alert " + r.Name + " fires:"}
		for i := range r.Causes {
			lines = append(lines, "- "+r.Causes[i].String())
		}
		m.Text = strings.Join(lines, "\n")
	case resolved:
		m.Text = "Rowlock alert " + r.Name + " is over."
	default:
		m.Text = "Rowlock alert " + r.Name + ": this is a test."
	}
	if m.Causes == nil {
		m.Causes = []Cause{}
	}
	return m
}

// newClient returns the HTTP client for webhooks. Only admins configure webhooks, but even they must not be able to use one to read from
// the server's network. The client therefore follows no redirects, and response bodies are never shown.
func newClient(credentials outbound.Credentials) *http.Client {
	check := func(to netip.Addr) error {
		if !mayCall(to) {
			return errors.New("the host resolves to a cloud metadata address or a non-unicast address")
		}
		return nil
	}
	return &http.Client{
		Timeout:       sendTimeout,
		Transport:     credentials.Transport(outbound.Config{CheckAddress: check}),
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
