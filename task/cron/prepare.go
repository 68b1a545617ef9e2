package cron

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/task"
)

// Prepare parses the spec of a new or updated schedule and rewrites it in place into the form to
// store. The warnings describe valid input that probably does not mean what its author intended.
// Errors are *FieldError.
func Prepare(s *task.ScheduleSpec, name string, level uint32) (parsed *Schedule, warnings []string, err error) {
	zone, err := location(s.TimeZone)
	if err != nil {
		return nil, nil, err
	}
	p := preparation{name: name, zone: zone, level: level}
	if len(s.Expression) <= task.MaxCalendarText { // otherwise Read refuses it
		var lines []string
		for line := range strings.SplitSeq(s.Expression, "\n") {
			text := strings.TrimSpace(line)
			native, err := p.line(text)
			switch {
			case err != nil:
				return nil, nil, err
			case native == text:
				lines = append(lines, line)
			case native != "":
				lines = append(lines, native)
			}
		}
		s.Expression = strings.Join(lines, "\n")
	}
	if parsed, err = Read(s, level); err != nil {
		return nil, nil, err
	}
	return parsed, p.warnings, nil
}

// preparation is the state of Prepare.
type preparation struct {
	name     string
	zone     *time.Location
	level    uint32
	warnings []string
}

func (p *preparation) warn(line, format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf("%q: ", line)+fmt.Sprintf(format, args...))
}

var (
	dialectPrefix = regexp.MustCompile(`^([A-Za-z]+)\s*:(.*)$`)
	jenkinsHash   = regexp.MustCompile(`(^|[\s,])H($|[\s,(/])`)
	// weekdayNumber matches a number that stands for a weekday, as opposed to a step or the n of #n.
	weekdayNumber = regexp.MustCompile(`(^|[,&-])\d`)
)

// line returns the native form of a line.
func (p *preparation) line(text string) (native string, err error) {
	dialect := ""
	body := text
	switch prefix := dialectPrefix.FindStringSubmatch(text); {
	case text == "" || IsExclusion(text) || len(text) > maxExpression || strings.Contains(text, "TZ="):
		return text, nil // Read checks it
	case prefix != nil:
		dialect = strings.ToLower(prefix[1])
		body = prefix[2]
	case awsCall.MatchString(text):
		dialect = EventBridge
	case jenkinsHash.MatchString(text):
		dialect = Jenkins
	}
	if dialect != "" {
		var warnings []string
		native, warnings, err = Translate(dialect, body, p.name)
		for _, w := range warnings {
			p.warn(text, "%s", w)
		}
	} else {
		native, err = p.native(text)
	}
	if err != nil {
		return "", err
	}
	if interval, ok := strings.CutPrefix(native, "@every"); ok {
		return p.every(native, interval), nil
	}
	p.review(text, strings.Fields(strings.ToLower(native)))
	return native, nil
}

// native checks a line that has no dialect prefix. It rewrites foreign syntax if the meaning is
// unambiguous.
func (p *preparation) native(text string) (string, error) {
	if strings.HasPrefix(text, "@") {
		return text, nil
	}
	written := strings.Fields(dashes.Replace(text))
	list := slices.Clone(written)
	if joined := joinLists(list); len(joined) < len(list) && len(joined) >= 5 {
		if len(list) == 6 {
			return "", fieldErrorf("expression", "%q has a space within a list, which makes its first field the second: write %q",
				text, strings.Join(joined, " "))
		}
		list = joined
	}
	switch n := len(list); {
	case n == 6 && (list[2] == "?" || list[4] == "?" || isYear(list[5])):
		return "", fieldErrorf("expression", "%q looks like an AWS EventBridge expression, which starts with the minute and ends with the year: "+
			"write %q", text, "cron("+strings.Join(list, " ")+")")
	case n == fieldsWithYear && weekdayNumber.MatchString(list[atWeekday]):
		return "", fieldErrorf("expression", "%q has a year, as in Quartz, where day 1 of the week is Sunday and not Monday: "+
			"use the day's name, or write %q", text, Quartz+": "+text)
	case n == 6 && list[atDay] == "?" && weekdayNumber.MatchString(list[atWeekday]):
		p.warn(text, "day 1 of the week is Monday here and in Spring, but Sunday in Quartz: use the day's name, or start the expression "+
			"with %q or %q", Quartz+":", Spring+":")
	case n < 5 || n > fieldsWithYear:
		return text, nil
	}
	if len(list) == 5 {
		wholeSteps(list, nativeFields[atMinute:])
	} else {
		wholeSteps(list, nativeFields[:])
	}
	switch {
	case len(list) == fieldsWithYear:
		return joinFields(list), nil
	case slices.Equal(list, written):
		return text, nil
	}
	return strings.Join(list, " "), nil
}

func isYear(text string) bool {
	_, err := parseYears(text)
	return err == nil && text[0] != '*'
}

// wholeSteps replaces items whose step is the length of their range, such as */24 for hours, with
// the one value that they select. Older members refuse such steps.
func wholeSteps(list []string, fields []field) {
	monthDay := len(fields) - 3
	weekday := len(fields) - 1
	starred := func() bool { return list[monthDay][0] == '*' || list[weekday][0] == '*' }
	both := starred()
	for i, f := range fields {
		items := strings.Split(list[i], ",")
		for j, item := range items {
			if s, err := f.stride(strings.ToLower(item)); err == nil && s.step > 1 && s.step == s.count {
				items[j] = strconv.Itoa(s.first)
			}
		}
		list[i] = strings.Join(items, ",")
	}
	if both && !starred() && list[weekday] != "?" && !strings.HasPrefix(list[weekday], bothDays) {
		list[weekday] = bothDays + list[weekday]
	}
}

// every returns the form of an @every line to store. An interval in days is kept if the time zone
// affects it and all members can parse it. Otherwise it is converted to elapsed time.
func (p *preparation) every(line, interval string) string {
	days, inDays := cutDays(interval)
	length, _ := time.ParseDuration(strings.TrimSpace(interval)) // Read reports errors
	switch utc := p.zone == time.UTC; {
	case inDays && (days < 1 || days > int(maxEvery/day) || (!utc && p.level >= task.LevelScheduleCalendar)):
	case inDays:
		if !utc {
			p.warn(line, "the time zone has no effect on this interval until the cluster reaches feature level %d: "+
				"put the schedule again then", task.LevelScheduleCalendar)
		}
		return "@every " + (time.Duration(days) * day).String()
	case utc || length <= time.Hour:
	case length%day == 0:
		p.warn(line, "the time zone has no effect on elapsed time: write \"@every %dd\" to keep the local time of day", length/day)
	default:
		p.warn(line, "the time zone has no effect on elapsed time: use a cron expression for fixed local times")
	}
	return line
}

// review warns of common mistakes in the fields of a native expression.
func (p *preparation) review(text string, list []string) {
	if len(list) == 5 {
		list = slices.Insert(list, 0, "0")
	}
	if len(list) < len(nativeFields) {
		return
	}
	for i, unit := range [...]struct{ suffix, period string }{{"s", "minute"}, {"m", "hour"}, {"h", "day"}} {
		f := nativeFields[i]
		if s, err := f.stride(list[i]); err == nil && s.count == f.cycle() && s.count%s.step != 0 {
			p.warn(text, "the step %q restarts every %s, so the intervals are uneven: for even intervals, use \"@every %d%s\"",
				list[i], unit.period, s.step, unit.suffix)
		}
	}
	if s, err := hourField.stride(list[atHour]); err == nil && list[atMinute] == "*" && (s.count == 1 || s.step > 1) {
		p.warn(text, "* as the minute fires 60 times in each matching hour: for once, write 0")
	}
	if !strings.ContainsAny(list[atDay][:1], "*?") && !strings.ContainsAny(list[atWeekday][:1], "*?"+bothDays) {
		p.warn(text, "it fires when either day field matches: to require both, write %s%s as the day of the week", bothDays, list[atWeekday])
	}
}
