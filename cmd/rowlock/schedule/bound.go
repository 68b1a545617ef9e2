package schedule

import (
	"cmp"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
)

// readBound reads a flag that bounds a range of ticks. A time without an offset is local to the
// schedule's zone, which is UTC by default, and a date includes the whole day.
func readBound(flag, value, zone string) (*timestamppb.Timestamp, error) {
	local, ok := input.ParseLocalTime(value)
	if !ok {
		return cli.TimeFlag(flag, value)
	}
	location, err := zoneinfo.Load(zoneinfo.Spelling(cmp.Or(zone, "UTC")))
	if err != nil {
		return nil, cli.Usagef("--%s %q: the time zone %q is unknown: want a name such as Europe/Berlin", flag, value, zone)
	}
	resolve := local.First
	if flag == "end" || flag == "to" {
		resolve = local.Last
	}
	t, err := resolve(location)
	if err != nil {
		return nil, cli.Usagef("--%s %q: %s", flag, value, err)
	}
	return timestamppb.New(t), nil
}

// isLocal reports whether reading a bound requires the schedule's zone.
func isLocal(value string) bool {
	_, ok := input.ParseLocalTime(value)
	return ok
}
