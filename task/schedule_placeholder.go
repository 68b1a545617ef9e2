package task

import (
	"bytes"
	"strconv"
	"strings"
	"time"
)

// The placeholders of a template. They are replaced as bytes, wherever they are; nothing else is interpreted.
const (
	// PlaceholderTime becomes the nominal time in RFC 3339, UTC: 2026-03-29T01:00:00Z.
	PlaceholderTime = "{{nominal_time}}"
	// PlaceholderUnix becomes the nominal time in seconds since 1970.
	PlaceholderUnix = "{{nominal_unix}}"
	// PlaceholderSchedule becomes the schedule's name.
	PlaceholderSchedule = "{{schedule}}"
	// PlaceholderDate becomes the date of the nominal time in the schedule's time zone: 2026-03-29. It requires SchedulePolicy.ExpandAll.
	PlaceholderDate = "{{nominal_date}}"
)

// ZoneOffset is a time zone's offset from UTC at a nominal time, in seconds. Time zone data can differ between members, so commands carry
// it. It is 0 below LevelScheduleCalendar.
type ZoneOffset int32

// maxZoneOffset bounds a ZoneOffset in both directions.
const maxZoneOffset = 24 * 60 * 60

// ExpandPayload replaces the placeholders of a schedule without SchedulePolicy.ExpandAll. The result may be the template itself.
func ExpandPayload(template []byte, schedule string, nominal Time) []byte {
	return expandBytes(template, placeholderValues(schedule, nominal))
}

// Expand replaces the placeholders in a schedule's template with the values of one tick.
func (p *SchedulePolicy) Expand(t *NewTask, schedule string, nominal Time, offset ZoneOffset) {
	if !bytes.Contains(t.Payload, []byte("{{")) && !strings.Contains(t.UniqueKey, "{{") {
		return
	}
	values := placeholderValues(schedule, nominal)
	if p.ExpandAll {
		values = append(values, PlaceholderDate, time.Unix(nominal/second+int64(offset), 0).UTC().Format(time.DateOnly))
		t.UniqueKey = strings.NewReplacer(values...).Replace(t.UniqueKey)
	}
	t.Payload = expandBytes(t.Payload, values)
}

// placeholderValues returns pairs of placeholder and value.
func placeholderValues(schedule string, nominal Time) []string {
	return []string{
		PlaceholderTime, time.UnixMicro(nominal).UTC().Format(time.RFC3339),
		PlaceholderUnix, strconv.FormatInt(nominal/second, 10),
		PlaceholderSchedule, schedule,
	}
}

func expandBytes(template []byte, values []string) []byte {
	if !bytes.Contains(template, []byte("{{")) {
		return template
	}
	return []byte(strings.NewReplacer(values...).Replace(string(template)))
}
