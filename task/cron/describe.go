package cron

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	netcron "github.com/netresearch/go-cron"
)

// This file describes a schedule in English. For example, "30 9 * * mon-fri" becomes "At 09:30 on
// Monday to Friday (UTC)". Each kind of rule (rule.go) describes itself in lower case, and Describe
// adds what all lines of the expression share: the excluded dates and the time zone.

// Describe returns an English description of the schedule. It is derived from the parsed rule, so
// it is also correct for an expression that was stored in an older version of the syntax.
func (s *Schedule) Describe() string {
	rules, ok := s.rule.(ruleUnion)
	if !ok {
		rules = ruleUnion{s.rule}
	}

	text := rules.describe()
	if e, ok := rules[0].(*except); ok { // all lines share the dates
		text += ", except on " + e.dates.describe()
	}
	if slices.ContainsFunc(rules, dependsOnZone) {
		text += " (" + s.zone.String() + ")"
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// dependsOnZone reports whether the time zone affects a rule. Only an interval of elapsed time is
// the same in every zone.
func dependsOnZone(r rule) bool {
	_, elapsed := r.(every)
	return !elapsed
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
	units := []struct {
		name   string
		length time.Duration
	}{
		{"hour", time.Hour},
		{"minute", time.Minute},
		{"second", time.Second},
	}

	var parts []string
	rest := time.Duration(e.period) * time.Second
	for _, unit := range units {
		if n := int(rest / unit.length); n > 0 {
			parts = append(parts, counted(n, unit.name))
			rest %= unit.length
		}
	}

	if len(parts) == 1 {
		return "every " + strings.TrimPrefix(parts[0], "1 ")
	}
	return "every " + enumerate(parts, "and")
}

func (e *everyDays) describe() string {
	at := " at " + clock(e.anchor.Clock())
	if e.days%weekdayCount != 0 {
		return interval(e.days, "day") + at
	}
	weeks := e.days / weekdayCount
	return interval(weeks, "week") + " on " + e.anchor.Weekday().String() + at
}

func (c *calendar) describe() string {
	// Each field is a bit set, and members lists its values.
	seconds := members(c.fields.Second)
	minutes := members(c.fields.Minute)
	hours := members(c.fields.Hour)
	times, listsEach := describeTimes(seconds, minutes, hours)

	months := members(c.fields.Month)
	allMonths := len(months) == monthField.cycle()
	days := describeDays(c.fields)
	if days == "" && (listsEach || !allMonths) {
		days = "every day"
	}
	if !allMonths {
		days += " in " + listed(months, monthName)
	}
	return strings.TrimSpace(times + " " + days)
}

// namedTimes is the maximum number of times of day that a description lists.
const namedTimes = 8

// describeTimes describes the times of day. listsEach reports whether the text lists each time
// individually, as in "at 09:00 and 17:00".
func describeTimes(seconds, minutes, hours []int) (text string, listsEach bool) {
	if len(seconds)*len(minutes)*len(hours) <= namedTimes {
		times := timesOfDay(seconds, minutes, hours)
		return "at " + enumerate(times, "and"), true
	}

	text = describeWithinHour(seconds, minutes)
	first := hours[0]
	last := hours[len(hours)-1]
	consecutive := last-first+1 == len(hours)
	switch {
	case len(hours) == hourField.cycle():
		return text, false
	case consecutive:
		from := clock(first, minutes[0], seconds[0])
		to := clock(last, slices.Max(minutes), slices.Max(seconds))
		return text + " from " + from + " to " + to, false
	}
	text = strings.TrimSuffix(text, " of every hour")
	return text + " in hours " + listed(hours, strconv.Itoa), false
}

// timesOfDay formats every combination of the values, in ascending order.
func timesOfDay(seconds, minutes, hours []int) (times []string) {
	for _, hour := range hours {
		for _, minute := range minutes {
			for _, second := range seconds {
				times = append(times, clock(hour, minute, second))
			}
		}
	}
	return times
}

// describeWithinHour describes the times within an hour, as in "every 15 minutes" or "at minute 5
// of every hour".
func describeWithinHour(seconds, minutes []int) string {
	text, minutesRepeat := describeUnit(minutes, minuteField)

	if !slices.Equal(seconds, []int{0}) {
		withinMinute, secondsRepeat := describeUnit(seconds, secondField)
		if secondsRepeat && len(minutes) == minuteField.cycle() {
			text = withinMinute
		} else {
			text = withinMinute + " of " + strings.TrimPrefix(text, "at ")
		}
	}

	if !minutesRepeat {
		text += " of every hour"
	}
	return text
}

// describeUnit describes seconds or minutes, and reports whether they repeat at even intervals
// from 0.
func describeUnit(values []int, f field) (text string, repeats bool) {
	step := f.cycle() / len(values)
	repeats = len(values) > 1 && step*len(values) == f.cycle()
	for i, v := range values {
		repeats = repeats && v == i*step
	}

	if repeats {
		return interval(step, f.name), true
	}
	return "at " + plural(len(values), f.name) + " " + listed(values, strconv.Itoa), false
}

// describeDays describes the two day fields: the day of the month (Dom) and the day of the week
// (Dow). The result is empty if they match every day.
func describeDays(fields *netcron.SpecSchedule) string {
	monthDays := members(fields.Dom)
	weekdays := members(fields.Dow)
	anyMonthDay := len(monthDays) == dayField.cycle()
	anyWeekday := len(weekdays) == weekdayField.cycle()

	bothMustMatch := requiresBothDays(fields)
	everyDay := anyMonthDay || anyWeekday
	if bothMustMatch {
		everyDay = anyMonthDay && anyWeekday
	}
	if everyDay {
		return ""
	}

	ofMonth := monthDayPhrases(monthDays, fields.DomConstraints)
	ofWeek := weekdayPhrases(weekdays, fields.DowConstraints)
	if anyMonthDay {
		return "on " + enumerate(ofWeek, "and")
	}
	text := "on " + enumerate(ofMonth, "and") + " of the month"
	switch {
	case anyWeekday:
		return text
	case bothMustMatch:
		return text + " if it is " + enumerate(ofWeek, "or")
	}
	return text + " and also on " + enumerate(ofWeek, "and")
}

// monthDayPhrases lists days of the month, as in "the 1st to 5th", "15th" and "the last day".
func monthDayPhrases(monthDays []int, special []netcron.DomConstraint) []string {
	phrases := runs(monthDays, " to ", ordinal)
	if len(phrases) > 0 {
		phrases[0] = "the " + phrases[0]
	}

	for _, c := range special {
		phrases = append(phrases, describeMonthDay(c))
	}
	return phrases
}

// weekdayPhrases lists days of the week, as in "Monday to Friday" and "the last Sunday of the
// month".
func weekdayPhrases(weekdays []int, special []netcron.DowConstraint) []string {
	// Sunday reads better last, unless Monday follows it.
	const sunday, monday = 0, 1
	if slices.Contains(weekdays, sunday) && !slices.Contains(weekdays, monday) {
		weekdays = append(weekdays[1:], sunday+weekdayCount)
	}
	phrases := runs(weekdays, " to ", weekdayName)

	for _, c := range special {
		nth := "last"
		if c.N > 0 { // go-cron numbers the last occurrence -1
			nth = ordinal(c.N)
		}
		phrases = append(phrases, "the "+nth+" "+time.Weekday(c.Weekday).String()+" of the month")
	}
	return phrases
}

// describeMonthDay describes a day that depends on the month, such as L (the last day) or 15W (the
// weekday nearest the 15th).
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

func monthName(month int) string { return time.Month(month).String() }

// weekdayName returns the name of a day of the week. Both 0 and 7 are Sunday.
func weekdayName(weekday int) string { return time.Weekday(weekday % weekdayCount).String() }

// clock formats a time of day, as in "09:30" or "09:30:15".
func clock(hour, minute, second int) string {
	if second == 0 {
		return fmt.Sprintf("%02d:%02d", hour, minute)
	}
	return fmt.Sprintf("%02d:%02d:%02d", hour, minute, second)
}

// ordinal formats a number below 100, as in "1st", "11th" or "22nd".
func ordinal(n int) string {
	suffix := "th"
	lastDigit := n % 10
	teen := n/10 == 1
	if lastDigit >= 1 && lastDigit <= 3 && !teen {
		suffix = [...]string{"st", "nd", "rd"}[lastDigit-1]
	}
	return strconv.Itoa(n) + suffix
}

func plural(n int, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

// counted formats a quantity, as in "1 day" or "3 days".
func counted(n int, noun string) string { return strconv.Itoa(n) + " " + plural(n, noun) }

// interval formats a period, as in "every day" or "every 3 days".
func interval(n int, unit string) string {
	return "every " + strings.TrimPrefix(counted(n, unit), "1 ")
}

// listed formats ascending values, as in "1 to 5, 8 and 12".
func listed(values []int, name func(int) string) string {
	items := runs(values, " to ", name)
	return enumerate(items, "and")
}

// enumerate joins items as in "a, b and c".
func enumerate(items []string, conjunction string) string {
	if len(items) < 2 {
		return strings.Join(items, "")
	}
	last := len(items) - 1
	return strings.Join(items[:last], ", ") + " " + conjunction + " " + items[last]
}
