package cron

import (
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/zoneinfo"
)

// location returns the time zone with the given IANA name, or UTC if name is empty.
func location(name string) (*time.Location, error) {
	zone, err := zoneinfo.Load(name)
	if err != nil || strings.EqualFold(name, "local") { // members' local zones differ
		return nil, fieldErrorf("time_zone", "%.80q is unknown: use an IANA time zone name such as Europe/Berlin or UTC", name)
	}
	return zone, nil
}
