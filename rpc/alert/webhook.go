package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/outbound"
)

const (
	// sendTime is how long a webhook may take to answer.
	sendTime = 10 * time.Second
	maxURL   = 2048
)

// CheckURL says what is wrong with a webhook's URL. It doesn't repeat it.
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

// message is what a webhook gets.
type message struct {
	ID        string    `json:"id"` // the same when it is sent again
	Alert     string    `json:"alert"`
	Status    string    `json:"status"` // firing, resolved or test
	ClusterID string    `json:"cluster_id"`
	At        time.Time `json:"at"`
	Causes    []Cause   `json:"causes"`
	Text      string    `json:"text"`
}

// The statuses of messages.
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

// newClient makes the client that calls webhooks. Whoever sets one is an admin, but must not get more out of a server than that it sends
// messages: it follows no redirect, and shows nobody what is answered.
func newClient() *http.Client {
	check := func(to netip.Addr) error {
		if !mayCall(to) {
			return errors.New("the host resolves to a cloud metadata address or a non-unicast address")
		}
		return nil
	}
	return &http.Client{
		Timeout:       sendTime,
		Transport:     outbound.NewTransport(outbound.Config{CheckAddress: check}),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// mayCall refuses link-local addresses, where clouds tell machines their credentials, and the other places that they have for it.
func mayCall(to netip.Addr) bool {
	to = to.Unmap()
	return !to.IsLinkLocalUnicast() && !to.IsMulticast() && !to.IsUnspecified() &&
		!netip.MustParsePrefix("fd00:ec2::/32").Contains(to) && !netip.MustParsePrefix("100.100.100.0/24").Contains(to)
}

// send delivers a message. Errors don't have the URL.
func (r *Record) send(ctx context.Context, c *http.Client, m *message) error {
	var body any = m
	if r.Format == FormatSlack {
		body = map[string]string{"text": m.Text}
	}
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.URL, bytes.NewReader(text))
	if err != nil {
		return errors.New("cannot send a request to its URL")
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "rowlock")
	answer, err := c.Do(request)
	if err != nil {
		var failed *url.Error
		if errors.As(err, &failed) {
			err = failed.Err
		}
		return err
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(answer.Body, 64<<10))
	switch {
	case answer.StatusCode/100 == 3:
		return fmt.Errorf("the webhook returned %d: redirects are not followed, so use the final URL", answer.StatusCode)
	case answer.StatusCode/100 != 2:
		return fmt.Errorf("the webhook returned %d", answer.StatusCode)
	}
	return nil
}
