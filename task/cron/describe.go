package cron

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	netcron "github.com/netresearch/go-cron"
)

// Describe returns an English description of the schedule. It is derived from the parsed rule, so
// it is also correct for older dialects.
func (s *Schedule) Describe() string {
	rules, ok := s.rule.(ruleUnion)
	if !ok {
		rules = ruleUnion{s.rule}
	}
	text := rules.describe()
	local := slices.ContainsFunc(rules, func(r rule) bool { _, elapsed := r.(every); return !elapsed })
	if e, ok := rules[0].(*except); ok { // all lines share the dates
		text += ", except on " + e.dates.describe()
	}
	if local {
		text += " (" + s.zone.String() + ")"
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func (s ruleUnion) describe() string {
	parts := make([]string, len(s))
	for i, r := range s {
		parts[i] = r.describe()
	}
	return strings.Join(parts, "; ")
}

func (e *except) describe() string { return e.rule.describe() }

// namedRanges is the maximum number of excluded ranges that a description lists.
const namedRanges = 5

func (x *exclusions) describe() string {
	var items []string
	for _, r := range x.ranges[:min(len(x.ranges), namedRanges)] {
		layout := "2 January 2006"
		if r.yearly {
			layout = "2 January"
		}
		item := r.first.Format(layout)
		if !r.last.Equal(r.first) {
			item += " to " + r.last.Format(layout)
		}
		items = append(items, item)
	}
	if more := len(x.ranges) - len(items); more > 0 {
		items = append(items, fmt.Sprintf("%d more", more))
	}
	return enumerate(items, "and")
}

func (y *inYears) describe() string {
	return y.rule.describe() + " in " + listed(y.years, strconv.Itoa)
}

func (e every) describe() string {
	var parts []string
	rest := time.Duration(e.period) * time.Second
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"hour", time.Hour}, {"minute", time.Minute}, {"second", time.Second}} {
		if n := int(rest / unit.length); n > 0 {
			parts = append(parts, counted(n, unit.name))
			rest = rest % unit.length
		}
	}
	if len(parts) == 1 {
		return "every " + strings.TrimPrefix(parts[0], "1 ")
	}
	return "every " + enumerate(parts, "and")
}

func (e *everyDays) describe() string {
	at := " at " + clock(e.anchor.Clock())
	if e.days%7 != 0 {
		return "every " + strings.TrimPrefix(counted(e.days, "day"), "1 ") + at
	}
	return "every " + strings.TrimPrefix(counted(e.days/7, "week"), "1 ") + " on " + e.anchor.Weekday().String() + at
}

func (c *calendar) describe() string {
	times, fixed := describeTimes(members(c.fields.Second), members(c.fields.Minute), members(c.fields.Hour))
	days := describeDays(c.fields)
	months := members(c.fields.Month)
	allMonths := len(months) == monthField.cycle()
	if days == "" && (fixed || !allMonths) {
		days = "every day"
	}
	if !allMonths {
		days += " in " + listed(months, func(m int) string { return time.Month(m).String() })
	}
	return strings.TrimSpace(times + " " + days)
}

// namedTimes is the maximum number of times of day that a description lists.
const namedTimes = 8

// describeTimes describes the times of day, and reports whether the text lists each time
// individually.
func describeTimes(seconds, minutes, hours []int) (text string, fixed bool) {
	if len(seconds)*len(minutes)*len(hours) <= namedTimes {
		var times []string
		for _, h := range hours {
			for _, m := range minutes {
				for _, s := range seconds {
					times = append(times, clock(h, m, s))
				}
			}
		}
		return "at " + enumerate(times, "and"), true
	}
	text, repeats := describeUnit(minutes, minuteField)
	if !slices.Equal(seconds, []int{0}) {
		within, often := describeUnit(seconds, secondField)
		if often && len(minutes) == minuteField.cycle() {
			text = within
		} else {
			text = within + " of " + strings.TrimPrefix(text, "at ")
		}
	}
	first := hours[0]
	last := hours[len(hours)-1]
	if !repeats {
		text += " of every hour"
	}
	switch {
	case len(hours) == hourField.cycle():
		return text, false
	case last-first+1 == len(hours):
		from := clock(first, minutes[0], seconds[0])
		to := clock(last, slices.Max(minutes), slices.Max(seconds))
		return text + " from " + from + " to " + to, false
	}
	return strings.TrimSuffix(text, " of every hour") + " in hours " + listed(hours, strconv.Itoa), false
}

// describeUnit describes seconds or minutes, and reports whether they repeat at even intervals from 0.
func describeUnit(values []int, f field) (text string, repeats bool) {
	step := f.cycle() / len(values)
	repeats = len(values) > 1 && step*len(values) == f.cycle()
	for i, v := range values {
		repeats = repeats && v == i*step
	}
	if repeats {
		return "every " + strings.TrimPrefix(counted(step, f.name), "1 "), true
	}
	return "at " + plural(len(values), f.name) + " " + listed(values, strconv.Itoa), false
}

// describeDays describes the two day fields. It is empty if they match every day.
func describeDays(s *netcron.SpecSchedule) string {
	monthDays := members(s.Dom)
	weekdays := members(s.Dow)
	anyMonthDay := len(monthDays) == dayField.cycle()
	anyWeekday := len(weekdays) == weekdayField.cycle()
	both := (s.Dom|s.Dow)&star != 0
	if (anyMonthDay && anyWeekday) || (!both && (anyMonthDay || anyWeekday)) {
		return ""
	}
	ofMonth := runs(monthDays, " to ", ordinal)
	if len(ofMonth) > 0 {
		ofMonth[0] = "the " + ofMonth[0]
	}
	for _, c := range s.DomConstraints {
		ofMonth = append(ofMonth, describeMonthDay(c))
	}
	if len(weekdays) > 0 && weekdays[0] == 0 && !slices.Contains(weekdays, 1) { // Sunday reads better last
		weekdays = append(weekdays[1:], 7)
	}
	ofWeek := runs(weekdays, " to ", func(d int) string { return time.Weekday(d % 7).String() })
	for _, c := range s.DowConstraints {
		nth := "last"
		if c.N > 0 {
			nth = ordinal(c.N)
		}
		ofWeek = append(ofWeek, "the "+nth+" "+time.Weekday(c.Weekday).String()+" of the month")
	}
	if anyMonthDay {
		return "on " + enumerate(ofWeek, "and")
	}
	text := "on " + enumerate(ofMonth, "and") + " of the month"
	switch {
	case anyWeekday:
		return text
	case both:
		return text + " if it is " + enumerate(ofWeek, "or")
	}
	return text + " and also on " + enumerate(ofWeek, "and")
}

func describeMonthDay(c netcron.DomConstraint) string {
	switch c.Type {
	case netcron.DomLastOffset:
		return "the day " + counted(c.N, "day") + " before the last"
	case netcron.DomLastWeekday:
		return "the last weekday"
	case netcron.DomNearestWeekday:
		return "the weekday nearest the " + ordinal(c.N)
	}
	return "the last day"
}

func clock(hour, minute, second int) string {
	if second == 0 {
		return fmt.Sprintf("%02d:%02d", hour, minute)
	}
	return fmt.Sprintf("%02d:%02d:%02d", hour, minute, second)
}

func ordinal(n int) string {
	suffix := "th"
	if last := n % 10; last >= 1 && last <= 3 && n/10 != 1 {
		suffix = [...]string{"st", "nd", "rd"}[last-1]
	}
	return strconv.Itoa(n) + suffix
}

func plural(n int, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

func counted(n int, noun string) string { return strconv.Itoa(n) + " " + plural(n, noun) }

func listed(values []int, name func(int) string) string {
	return enumerate(runs(values, " to ", name), "and")
}

// enumerate joins items as in "a, b and c".
func enumerate(items []string, conjunction string) string {
	if len(items) < 2 {
		return strings.Join(items, "")
	}
	return strings.Join(items[:len(items)-1], ", ") + " " + conjunction + " " + items[len(items)-1]
}
