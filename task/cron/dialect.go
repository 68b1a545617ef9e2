package cron

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	netcron "github.com/netresearch/go-cron"
)

// This file translates the expressions of other schedulers into native ones, which are those that
// expression.go parses. The schedulers differ in which fields they have, in how they number the
// days of the week, and in whether one or both of the day fields must match. A dialect records
// these differences. It is unrelated to task.ScheduleDialect, which is the version of the native
// syntax.
//
// A line is translated once, before its schedule is stored (prepare.go). It is split into fields,
// each field into its comma-separated items, and each item is rewritten on its own.

// The dialects of other schedulers. An expression names one with a prefix, as in
// "quartz: 0 30 8 ? * 6L". Servers that do not know the prefix refuse the expression, whereas they
// would ignore an unknown field of the request.
const (
	Quartz      = "quartz"
	Spring      = "spring"
	EventBridge = "eventbridge"
	Jenkins     = "jenkins"
	Crontab     = "crontab"
	Kubernetes  = "kubernetes"
)

// Dialects returns the names of the dialects.
func Dialects() []string {
	return []string{Quartz, Spring, EventBridge, Jenkins, Crontab, Kubernetes}
}

// The positions of the fields in a complete expression.
const (
	atSecond = iota
	atMinute
	atHour
	atDay
	atMonth
	atWeekday
	atYear
)

// nativeFields are the fields by position, without the year.
var nativeFields = [...]field{
	atSecond:  secondField,
	atMinute:  minuteField,
	atHour:    hourField,
	atDay:     dayField,
	atMonth:   monthField,
	atWeekday: weekdayField,
}

// dialect describes how another scheduler reads an expression.
type dialect struct {
	layout  string // the fields, for error messages
	counts  []int  // the valid numbers of fields
	seconds bool   // the first field is the second

	// sunday and lastWeekday are the lowest and highest weekday numbers. The lowest always means
	// Sunday.
	sunday, lastWeekday int

	// either reports whether a day needs to match only one of the two day fields, given their text.
	// If either is nil, the dialect does not allow both fields to be restricted, which means that
	// one of them must match every day.
	either func(monthDay, weekday string) bool

	// macros maps the shorthands that this dialect defines itself, such as @daily, to their
	// expressions.
	macros map[string]string

	// item rewrites an item of a field into the syntax that all dialects share. It may be nil.
	item func(item string, position int, seed string) (string, error)
}

const fiveFields = "minute, hour, day of month, month and day of week"

var dialects = map[string]dialect{
	Quartz: {
		layout:      "second, minute, hour, day of month, month, day of week and an optional year",
		counts:      []int{6, 7},
		seconds:     true,
		sunday:      1,
		lastWeekday: 7,
		item:        quartzItem,
	},
	EventBridge: {
		layout:      "minute, hour, day of month, month, day of week and year",
		counts:      []int{6},
		sunday:      1,
		lastWeekday: 7,
		item:        quartzItem,
	},
	Spring: {
		layout:      "second, " + fiveFields,
		counts:      []int{6},
		seconds:     true,
		lastWeekday: 7,
		either:      never,
		item:        springItem,
	},
	Jenkins: {
		layout:      fiveFields,
		counts:      []int{5},
		lastWeekday: 7,
		either:      never,
		item:        jenkinsItem,
		macros: map[string]string{
			"@hourly":   "H * * * *",
			"@daily":    "H H * * *",
			"@midnight": "H H(0-2) * * *",
			"@weekly":   "H H * * H",
			"@monthly":  "H H H * *",
			"@yearly":   "H H H H *",
			"@annually": "H H H H *",
		},
	},
	Crontab: {
		layout:      fiveFields,
		counts:      []int{5},
		lastWeekday: 7,
		either:      neitherStartsWithStar,
		item:        crontabItem,
	},
	Kubernetes: {
		layout:      fiveFields,
		counts:      []int{5},
		lastWeekday: 6,
		either:      neitherHasBareStar,
	},
}

// never is the dialect.either of the schedulers in which both day fields must always match.
func never(string, string) bool { return false }

// neitherStartsWithStar is the dialect.either of crontab.
func neitherStartsWithStar(monthDay, weekday string) bool {
	return monthDay[0] != '*' && weekday[0] != '*'
}

// neitherHasBareStar is the dialect.either of Kubernetes.
func neitherHasBareStar(monthDay, weekday string) bool {
	return !bareStar.MatchString(monthDay) && !bareStar.MatchString(weekday)
}

// bareStar matches a field with a wildcard that has no step. Unlike crond, Kubernetes treats */2 as
// a restriction.
var bareStar = regexp.MustCompile(`(^|,)[*?](/1)?(,|$)`)

// Translate returns the native form of one line in a dialect, which is empty for a comment. The
// seed, a schedule's name, determines the values that the dialect would hash or randomize. Errors
// are *FieldError.
func Translate(name, line, seed string) (native string, warnings []string, err error) {
	known, ok := dialects[name]
	if !ok {
		return "", nil, fieldErrorf("expression", "names the unknown dialect %.40q: want one of %s",
			name, strings.Join(Dialects(), ", "))
	}

	line = strings.TrimSpace(line)
	t := translation{dialect: known, seed: seed}
	native, err = t.line(name, dashes.Replace(line))
	if err != nil {
		return "", nil, fieldErrorf("expression", "%q can't be read in the %s dialect: %v",
			line, name, err)
	}
	return native, t.warnings, nil
}

// translation is the state of translating one line.
type translation struct {
	dialect
	seed     string
	warnings []string
}

// awsCall matches EventBridge's cron(…), rate(…) and at(…). It captures the function and its
// argument.
var awsCall = regexp.MustCompile(`(?i)^(cron|rate|at)\s*\((.*)\)$`)

// line translates a line of the named dialect.
func (t *translation) line(name, text string) (string, error) {
	call := awsCall.FindStringSubmatch(text)
	switch {
	case strings.HasPrefix(text, "#"):
		return "", nil
	case strings.Contains(text, "TZ="):
		return "", errors.New("it names a time zone: set time_zone instead")
	case call != nil && name == EventBridge:
		function := strings.ToLower(call[1])
		text = strings.TrimSpace(call[2])
		switch function {
		case "rate":
			return awsRate(text)
		case "at":
			return awsAt(text)
		}
	case strings.HasPrefix(text, "@"):
		expansion := t.macros[strings.ToLower(text)]
		if expansion == "" {
			return text, nil // the shorthand has its native meaning
		}
		text = expansion
	}

	list, err := t.split(text)
	if err != nil {
		return "", err
	}
	return t.fields(list)
}

// split returns the fields of an expression in lower case. The result always starts with the
// second, so that positions such as atDay apply to it.
func (t *translation) split(text string) ([]string, error) {
	list := strings.Fields(strings.ToLower(text))
	if !slices.Contains(t.counts, len(list)) {
		list = joinLists(list) // a space within a list, as in "1, 2", may have split a field
	}
	if !slices.Contains(t.counts, len(list)) {
		return nil, fmt.Errorf("it has %d fields: want %s", len(list), t.layout)
	}

	if !t.seconds {
		list = slices.Insert(list, atSecond, "0")
	}
	return list, nil
}

// fields translates the result of split into a native expression. A year is kept as it is.
func (t *translation) fields(list []string) (string, error) {
	native := slices.Clone(list)
	for position := range nativeFields {
		translated, err := t.field(position, list[position])
		if err != nil {
			return "", err
		}
		native[position] = translated
	}

	// In a native expression, one matching day field is enough, unless one of them starts with * or
	// the day of the week starts with & (bothDays). Rewrite the day fields so that they keep the
	// meaning that they have in the dialect.
	either := t.either != nil && t.either(list[atDay], list[atWeekday])
	bothRestricted := native[atDay] != "*" && native[atWeekday] != "*"
	switch {
	case bothRestricted && t.either == nil:
		return "", errors.New(
			"it restricts both the day of the month and the day of the week: one of them must be ?")
	case either && !bothRestricted: // one field matches every day, so the union of both does too
		native[atDay] = "*"
		native[atWeekday] = "*"
	case either: // a leading * would require both fields to match
		native[atDay] = strings.ReplaceAll(native[atDay], "*", "1-31")
	case bothRestricted && native[atDay][0] != '*':
		native[atWeekday] = bothDays + native[atWeekday]
	}
	return joinFields(native), nil
}

// joinFields writes a complete expression without the optional fields that have their default
// values.
func joinFields(list []string) string {
	if len(list) > atYear && (list[atYear] == "*" || list[atYear] == "?") {
		list = list[:atYear]
	}
	if len(list) <= atYear && list[atSecond] == "0" {
		list = list[atMinute:]
	}
	return strings.Join(list, " ")
}

// field translates a field. The result is "*" if and only if it matches every value. Weekdays
// become names, which all dialects read alike.
func (t *translation) field(position int, text string) (string, error) {
	var items []string
	var selected uint64
	for item := range strings.SplitSeq(text, ",") {
		translated, values, err := t.fieldItem(position, item)
		if err != nil {
			return "", err
		}
		items = append(items, translated)
		selected |= values
	}

	if len(members(selected)) == nativeFields[position].cycle() {
		return "*", nil
	}
	return strings.Join(items, ","), nil
}

// fieldItem translates one item of a field. It also returns the values that the item selects, as a
// bit set, which is empty for a day that depends on the month.
func (t *translation) fieldItem(position int, item string) (text string, set uint64, err error) {
	item = strings.Replace(item, "?", "*", 1)
	if t.item != nil {
		item, err = t.item(item, position, t.seed)
		if err != nil {
			return "", 0, err
		}
	}

	foreign := t.foreignField(position)
	var special netcron.SpecSchedule
	isSpecial, err := foreign.parseSpecial(item, &special)
	if err != nil {
		return "", 0, err
	}
	if isSpecial {
		return t.special(item, &special), 0, nil
	}

	native := nativeFields[position]
	set, err = foreign.parseItem(item)
	if err != nil {
		return "", 0, err
	}
	if s, _ := foreign.stride(item); s.step > s.count { // parseItem has checked for errors
		warning := fmt.Sprintf("the step of %s %q exceeds its range, so only the first value matches",
			native.name, item)
		t.warnings = append(t.warnings, warning)
	}

	if position == atWeekday {
		// Renumber the days so that Sunday is 0, as in the native syntax.
		set = netcron.NormalizeDOW(set >> t.sunday)
		return formatRuns(members(set), shortWeekday), set, nil
	}
	if _, err := native.parseItem(item); err != nil { // the native syntax refuses the step
		item = formatRuns(members(set), strconv.Itoa)
	}
	return item, set, nil
}

// foreignField returns a field as the dialect reads it: with any step, and with the dialect's
// numbers for the days of the week.
func (d *dialect) foreignField(position int) field {
	foreign := nativeFields[position]
	foreign.anyStep = true
	if position == atWeekday {
		foreign.min = d.sunday
		foreign.max = d.lastWeekday
	}
	return foreign
}

// shortWeekday returns the abbreviated name of a day of the week, from 0 for "sun" to 6 for "sat".
func shortWeekday(weekday int) string { return weekdayField.words[weekday][:shortName] }

// special writes a day that depends on the month, such as L-2 or fri#3.
func (t *translation) special(item string, parsed *netcron.SpecSchedule) string {
	if len(parsed.DowConstraints) == 0 {
		return strings.ToUpper(item)
	}

	constraint := parsed.DowConstraints[0]
	weekday := (constraint.Weekday + weekdayCount - t.sunday) % weekdayCount
	name := shortWeekday(weekday)
	if isLastInMonth := constraint.N < 0; isLastInMonth {
		return name + "L"
	}
	return fmt.Sprintf("%s#%d", name, constraint.N)
}

// quartzItem handles a step without a start, and L alone, which is the last day of the week.
func quartzItem(item string, position int, _ string) (string, error) {
	switch {
	case strings.HasPrefix(item, "/"):
		return "*" + item, nil
	case item == "l" && position == atWeekday:
		return "sat", nil
	}
	return item, nil
}

// springItem handles Spring's week, which runs from Monday (1) to Sunday (7), unless Sunday starts
// a range.
func springItem(item string, position int, _ string) (string, error) {
	if position != atWeekday {
		return item, nil
	}
	item = strings.NewReplacer("*", "1-7", "sunday", "7", "sun", "7").Replace(item)
	if rest, ok := strings.CutPrefix(item, "7-"); ok {
		return "0-" + rest, nil
	}
	return item, nil
}

// The patterns of items that leave the choice of a value to the scheduler; see pick.
var (
	hashItem   = regexp.MustCompile(`^h(?:\((\w+)-(\w+)\))?(?:/(\d+))?$`)
	randomItem = regexp.MustCompile(`^(\w*)~(\w*)(?:/(\d+))?$`)
)

// jenkinsItem resolves H, H(0-29), H/15 and H(0-29)/10. In Jenkins, H stands for a value that is
// chosen by a hash.
func jenkinsItem(item string, position int, seed string) (string, error) {
	return pick(hashItem, item, position, seed)
}

// crontabItem resolves the random ranges of cronie and OpenBSD, such as 0~30.
func crontabItem(item string, position int, seed string) (string, error) {
	return pick(randomItem, item, position, seed)
}

// pick resolves an item whose pattern captures the optional bounds and step of a range. It chooses
// a value in the range or, if there is a step, the value at which the steps start. The choice
// depends only on the seed and the field, so putting a schedule again does not change its times.
func pick(pattern *regexp.Regexp, item string, position int, seed string) (string, error) {
	match := pattern.FindStringSubmatch(item)
	if match == nil {
		return item, nil
	}
	first, last, err := pickRange(position, match[1], match[2])
	if err != nil {
		return "", err
	}

	fieldName := nativeFields[position].name
	count := last - first + 1
	step := 1
	if stepText := match[3]; stepText != "" {
		step, _ = strconv.Atoi(stepText) // an overflow is refused below
	}
	if step < 1 || step > count {
		return "", fmt.Errorf("%s %q: want an ascending range, and a step within it", fieldName, item)
	}

	hash := xxhash.Sum64String(fieldName + "\x00" + seed)
	if step == 1 {
		chosen := first + int(hash%uint64(count))
		return strconv.Itoa(chosen), nil
	}
	first += int(hash % uint64(step))
	if first+step > last {
		return strconv.Itoa(first), nil
	}
	return fmt.Sprintf("%d-%d/%d", first, last, step), nil
}

// pickRange parses the bounds of the range from which pick chooses. An empty bound stands for the
// first or last value of the field.
func pickRange(position int, from, to string) (first, last int, err error) {
	f := nativeFields[position]
	first = f.min
	last = f.min + f.cycle() - 1
	if position == atDay {
		last = 28 // the last day that exists in every month
	}

	if from != "" {
		if first, err = f.value(from); err != nil {
			return 0, 0, err
		}
	}
	if to != "" {
		if last, err = f.value(to); err != nil {
			return 0, 0, err
		}
	}
	return first, last, nil
}

// awsRate translates the argument of rate(…). In EventBridge, a day is always 24 hours.
func awsRate(text string) (string, error) {
	units := map[string]time.Duration{"minute": time.Minute, "hour": time.Hour, "day": day}
	number, unit, _ := strings.Cut(strings.ToLower(text), " ")
	unit = strings.TrimSuffix(strings.TrimSpace(unit), "s")
	unitLength := units[unit]

	count, err := strconv.ParseUint(number, 10, 32)
	wellFormed := err == nil && unitLength != 0
	if !wellFormed || count == 0 || count > uint64(maxEvery/unitLength) {
		return "", errors.New(
			"want a number of minutes, hours or days up to a year, such as rate(5 minutes)")
	}

	period := time.Duration(count) * unitLength
	return "@every " + period.String(), nil
}

// awsAt translates the argument of at(…), a single local time.
func awsAt(text string) (string, error) {
	at, err := time.Parse("2006-01-02T15:04:05", text)
	if err != nil {
		return "", errors.New("want a time such as at(2030-01-31T08:00:00)")
	}
	native := fmt.Sprintf("%d %d %d %d %d * %d",
		at.Second(), at.Minute(), at.Hour(), at.Day(), at.Month(), at.Year())
	return native, nil
}
