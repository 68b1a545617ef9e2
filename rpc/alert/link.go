package alert

import (
	"errors"
	"net/url"
	"slices"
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

// link returns the address of the dashboard's page for a cause, or "" if the dashboard's address is
// unknown.
func (r *Record) link(c *Cause) string {
	switch {
	case r.dashboard == "":
		return ""
	case c.TaskID != "":
		return r.dashboard + "tasks/" + c.TaskID
	case c.Schedule != "":
		return r.dashboard + "schedules/" + url.PathEscape(c.Schedule)
	case c.Queue != "":
		return r.dashboard + "queues/" + url.PathEscape(c.Queue)
	}
	return r.dashboard
}

// withLinks returns a copy of the record whose causes have their links.
func (r *Record) withLinks() *Record {
	linked := *r
	linked.Causes = slices.Clone(r.Causes)
	for i := range linked.Causes {
		linked.Causes[i].Link = r.link(&linked.Causes[i])
	}
	return &linked
}

// detailsText says where to find what a notification omits: at the cause's link or, without one,
// with a command.
func (c *Cause) detailsText() string {
	switch {
	case c.Link != "":
		return "\n  " + c.Link
	case c.TaskID != "":
		return "\n  Details: rowlock task get " + c.TaskID
	}
	return ""
}
