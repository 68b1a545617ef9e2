package alert

import (
	"errors"
	"net/url"
	"strings"
)

// CheckDashboard validates an address for LinkTo. It may be empty.
func CheckDashboard(text string) error {
	if u, _ := url.Parse(text); text != "" && (CheckURL(text) != nil || u.User != nil || u.RawQuery != "") {
		return errors.New("want a URL without a user or a query, such as https://rowlock.example.com")
	}
	return nil
}

// LinkTo sets the address of the dashboard, for links in notifications. A page in the address is
// ignored. Call it before Run.
func (k *Keeper) LinkTo(dashboard string) {
	k.dashboard, _, _ = strings.Cut(dashboard, "#")
	if k.dashboard != "" {
		k.dashboard = strings.TrimSuffix(k.dashboard, "/") + "/#/"
	}
}

// link returns the address of the dashboard's page for a cause. The result is meaningless if the
// dashboard's address is unknown.
func (m *message) link(c *Cause) string {
	switch {
	case c.Schedule != "":
		return m.dashboard + "schedules/" + url.PathEscape(c.Schedule)
	case c.Queue != "":
		return m.dashboard + "queues/" + url.PathEscape(c.Queue)
	}
	return m.dashboard
}
