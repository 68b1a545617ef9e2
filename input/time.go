package input

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// timeForm matches an ISO 8601 date and time. Its last group captures the rest, which is the zone.
var timeForm = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:[Tt]| +)(\d\d:\d\d)(:\d\d(?:[.,]\d+)?)?\s*(.*)$`)

var (
	dateForm = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
	zoneForm = regexp.MustCompile(`^([+-]\d\d):?(\d\d)?(?: (?:UTC|GMT|[+-]\d{4}))?$`)
)

// Time parses an RFC 3339 time. It also accepts a space instead of the T, omitted seconds, the
// zones +0000, +00, UTC and GMT, and the output of date -R. It rejects a time without a zone, which
// would mean different instants on different machines.
func Time(s string) (time.Time, error) {
	s = Trim(s)
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return t, nil
	}
	if t, err := time.Parse(time.RFC1123Z, s); err == nil {
		return t, nil
	}
	if dateForm.MatchString(s) {
		return time.Time{}, fmt.Errorf("it has no time of day and no time zone: write a time such as %sT00:00:00Z", s)
	}
	wrong := errors.New("want a time such as 2030-01-31T08:00:00Z")
	parts := timeForm.FindStringSubmatch(s)
	if parts == nil {
		return time.Time{}, wrong
	}
	clock := parts[1] + "T" + parts[2] + parts[3]
	if parts[3] == "" {
		clock += ":00"
	}
	zone := strings.ToUpper(parts[4])
	switch offset := zoneForm.FindStringSubmatch(zone); {
	case zone == "":
		if _, err := time.Parse(time.RFC3339Nano, clock+"Z"); err != nil {
			return time.Time{}, wrong
		}
		return time.Time{}, fmt.Errorf("it has no time zone: write a time such as %sZ for UTC, or %s+01:00", clock, clock)
	case zone == "Z", zone == "UTC", zone == "GMT":
		zone = "Z"
	case offset != nil:
		zone = offset[1] + ":" + (offset[2] + "00")[:2]
	default:
		return time.Time{}, fmt.Errorf("%q is not a known UTC offset: "+
			"write a time such as %sZ for UTC, or %s+01:00", parts[4], clock, clock)
	}
	t, err := time.Parse(time.RFC3339Nano, clock+zone)
	if err != nil {
		return time.Time{}, wrong
	}
	return t, nil
}
