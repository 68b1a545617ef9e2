package cron

import (
	"strings"
	"sync"
	"time"
)

// locations caches time zones by name. It needs no eviction, because only a few hundred zones exist.
var locations sync.Map

// location returns the time zone with the given IANA name, or UTC if name is empty.
func location(name string) (*time.Location, error) {
	if name == "" {
		return time.UTC, nil
	}
	if l, ok := locations.Load(name); ok {
		return l.(*time.Location), nil
	}
	l, err := time.LoadLocation(name)
	if err != nil || strings.EqualFold(name, "local") { // members' local zones differ
		return nil, fieldErrorf("time_zone", "%.80q is unknown: use an IANA time zone name such as Europe/Berlin or UTC", name)
	}
	locations.Store(name, l)
	return l, nil
}
