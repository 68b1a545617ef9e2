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

// The dialects of other schedulers. An expression names one with a prefix, as in "quartz: 0 30 8 ? *
// 6L". Servers that do not know the prefix refuse the expression, whereas they would ignore an
// unknown field of the request.
const (
	Quartz      = "quartz"
	Spring      = "spring"
	EventBridge = "eventbridge"
	Jenkins     = "jenkins"
	Crontab     = "crontab"
	Kubernetes  = "kubernetes"
)

// Dialects returns the names of the dialects.
func Dialects() []string { return []string{Quartz, Spring, EventBridge, Jenkins, Crontab, Kubernetes} }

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
var nativeFields = [...]field{secondField, minuteField, hourField, dayField, monthField, weekdayField}

// dialect describes how another scheduler reads an expression.
type dialect struct {
	layout  string // the fields, for error messages
	counts  []int  // the valid numbers of fields
	seconds bool   // the first field is the second
	// sunday and lastWeekday are the lowest and highest weekday numbers. The lowest always means
	// Sunday.
	sunday, lastWeekday int
	// either reports whether one matching day field is enough if both are restricted. If it is nil,
	// only one may be restricted.
	either func(monthDay, weekday string) bool
	// macros maps the shorthands that this dialect defines itself, such as @daily, to their
	// expressions.
	macros map[string]string
	// item rewrites an item of a field into the syntax that all dialects share. It may be nil.
	item func(item string, position int, seed string) (string, error)
}

func never(string, string) bool { return false }

const fiveFields = "minute, hour, day of month, month and day of week"

var dialects = map[string]dialect{
	Quartz: {
		layout: "second, minute, hour, day of month, month, day of week and an optional year", counts: []int{6, 7}, seconds: true,
		sunday: 1, lastWeekday: 7, item: quartzItem,
	},
	EventBridge: {
		layout: "minute, hour, day of month, month, day of week and year", counts: []int{6}, sunday: 1, lastWeekday: 7, item: quartzItem,
	},
	Spring: {layout: "second, " + fiveFields, counts: []int{6}, seconds: true, lastWeekday: 7, either: never, item: springItem},
	Jenkins: {
		layout: fiveFields, counts: []int{5}, lastWeekday: 7, either: never, item: jenkinsItem,
		macros: map[string]string{
			"@hourly": "H * * * *", "@daily": "H H * * *", "@midnight": "H H(0-2) * * *", "@weekly": "H H * * H", "@monthly": "H H H * *",
			"@yearly": "H H H H *", "@annually": "H H H H *",
		},
	},
	Crontab: {
		layout: fiveFields, counts: []int{5}, lastWeekday: 7, item: crontabItem,
		either: func(monthDay, weekday string) bool { return monthDay[0] != '*' && weekday[0] != '*' },
	},
	Kubernetes: {
		layout: fiveFields, counts: []int{5}, lastWeekday: 6,
		either: func(monthDay, weekday string) bool {
			return !bareStar.MatchString(monthDay) && !bareStar.MatchString(weekday)
		},
	},
}

// bareStar matches a field with a wildcard that has no step. Unlike crond, Kubernetes treats */2 as
// a restriction.
var bareStar = regexp.MustCompile(`(^|,)[*?](/1)?(,|$)`)

// Translate returns the native form of one line in a dialect, which is empty for a comment. The
// seed, a schedule's name, determines the values that the dialect would hash or randomize. Errors
// are *FieldError.
func Translate(name, line, seed string) (native string, warnings []string, err error) {
	d, ok := dialects[name]
	if !ok {
		return "", nil, fieldErrorf("expression", "names the unknown dialect %.40q: want one of %s", name, strings.Join(Dialects(), ", "))
	}
	line = strings.TrimSpace(line)
	t := translation{dialect: d, seed: seed}
	if native, err = t.line(name, dashes.Replace(line)); err != nil {
		return "", nil, fieldErrorf("expression", "%q can't be read in the %s dialect: %v", line, name, err)
	}
	return native, t.warnings, nil
}

// translation is the state of translating one line.
type translation struct {
	dialect
	seed     string
	warnings []string
}

var awsCall = regexp.MustCompile(`(?i)^(cron|rate|at)\s*\((.*)\)$`)

func (t *translation) line(name, text string) (string, error) {
	call := awsCall.FindStringSubmatch(text)
	switch {
	case strings.HasPrefix(text, "#"):
		return "", nil
	case strings.Contains(text, "TZ="):
		return "", errors.New("it names a time zone: set time_zone instead")
	case call != nil && name == EventBridge:
		text = strings.TrimSpace(call[2])
		switch strings.ToLower(call[1]) {
		case "rate":
			return awsRate(text)
		case "at":
			return awsAt(text)
		}
	case strings.HasPrefix(text, "@"):
		if t.macros[strings.ToLower(text)] == "" {
			return text, nil
		}
		text = t.macros[strings.ToLower(text)]
	}
	list := strings.Fields(strings.ToLower(text))
	if !slices.Contains(t.counts, len(list)) {
		list = joinLists(list)
	}
	if !slices.Contains(t.counts, len(list)) {
		return "", fmt.Errorf("it has %d fields: want %s", len(list), t.layout)
	}
	if !t.seconds {
		list = slices.Insert(list, 0, "0")
	}
	return t.fields(list)
}

func (t *translation) fields(list []string) (string, error) {
	out := slices.Clone(list)
	for i := range nativeFields {
		var err error
		if out[i], err = t.field(i, list[i]); err != nil {
			return "", err
		}
	}
	either := t.either != nil && t.either(list[atDay], list[atWeekday])
	switch restricted := out[atDay] != "*" && out[atWeekday] != "*"; {
	case restricted && t.either == nil:
		return "", errors.New("it restricts both the day of the month and the day of the week: one of them must be ?")
	case either && !restricted: // one field matches every day, so the union of both does too
		out[atDay] = "*"
		out[atWeekday] = "*"
	case either:
		out[atDay] = strings.ReplaceAll(out[atDay], "*", "1-31")
	case restricted && out[atDay][0] != '*':
		out[atWeekday] = bothDays + out[atWeekday]
	}
	return joinFields(out), nil
}

// joinFields writes a complete expression without the optional fields that have their default values.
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
	native := nativeFields[position]
	foreign := native
	foreign.anyStep = true
	if position == atWeekday {
		foreign.min = t.sunday
		foreign.max = t.lastWeekday
	}
	var items []string
	var all uint64
	for item := range strings.SplitSeq(text, ",") {
		var err error
		item = strings.Replace(item, "?", "*", 1)
		if t.item != nil {
			if item, err = t.item(item, position, t.seed); err != nil {
				return "", err
			}
		}
		var special netcron.SpecSchedule
		if done, err := foreign.parseSpecial(item, &special); err != nil {
			return "", err
		} else if done {
			items = append(items, t.special(item, &special))
			continue
		}
		set, err := foreign.parseItem(item)
		if err != nil {
			return "", err
		}
		if s, _ := foreign.stride(item); s.step > s.count {
			t.warnings = append(t.warnings,
				fmt.Sprintf("the step of %s %q exceeds its range, so only the first value matches", native.name, item))
		}
		if position == atWeekday {
			set = netcron.NormalizeDOW(set >> t.sunday)
			item = formatRuns(members(set), func(d int) string { return native.words[d][:3] })
		} else if _, err := native.parseItem(item); err != nil {
			item = formatRuns(members(set), strconv.Itoa)
		}
		items = append(items, item)
		all = all | set
	}
	if len(members(all)) == native.cycle() {
		return "*", nil
	}
	return strings.Join(items, ","), nil
}

// special writes a day that depends on the month, such as L-2 or fri#3.
func (t *translation) special(item string, parsed *netcron.SpecSchedule) string {
	if len(parsed.DowConstraints) == 0 {
		return strings.ToUpper(item)
	}
	c := parsed.DowConstraints[0]
	name := weekdayField.words[(c.Weekday+7-t.sunday)%7][:3]
	if c.N < 0 {
		return name + "L"
	}
	return fmt.Sprintf("%s#%d", name, c.N)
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

var (
	hashItem   = regexp.MustCompile(`^h(?:\((\w+)-(\w+)\))?(?:/(\d+))?$`)
	randomItem = regexp.MustCompile(`^(\w*)~(\w*)(?:/(\d+))?$`)
)

// jenkinsItem resolves H, H(0-29), H/15 and H(0-29)/10.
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
func pick(pattern *regexp.Regexp, item string, position int, seed string) (_ string, err error) {
	match := pattern.FindStringSubmatch(item)
	if match == nil {
		return item, nil
	}
	f := nativeFields[position]
	first := f.min
	last := f.min + f.cycle() - 1
	if position == atDay {
		last = 28 // the last day that exists in every month
	}
	for i, bound := range []*int{&first, &last} {
		if match[i+1] != "" {
			if *bound, err = f.value(match[i+1]); err != nil {
				return "", err
			}
		}
	}
	count := last - first + 1
	step := 1
	if match[3] != "" {
		step, _ = strconv.Atoi(match[3]) // an overflow is refused below
	}
	if step < 1 || step > count {
		return "", fmt.Errorf("%s %q: want an ascending range, and a step within it", f.name, item)
	}
	hash := xxhash.Sum64String(f.name + "\x00" + seed)
	if step == 1 {
		return strconv.Itoa(first + int(hash%uint64(count))), nil
	}
	first += int(hash % uint64(step))
	if first+step > last {
		return strconv.Itoa(first), nil
	}
	return fmt.Sprintf("%d-%d/%d", first, last, step), nil
}

// awsRate translates the argument of rate(…). In EventBridge, a day is always 24 hours.
func awsRate(text string) (string, error) {
	number, unit, _ := strings.Cut(strings.ToLower(text), " ")
	n, err := strconv.ParseUint(number, 10, 32)
	units := map[string]time.Duration{"minute": time.Minute, "hour": time.Hour, "day": day}
	length := units[strings.TrimSuffix(strings.TrimSpace(unit), "s")]
	if err != nil || n == 0 || length == 0 || n > uint64(maxEvery/length) {
		return "", errors.New("want a number of minutes, hours or days up to a year, such as rate(5 minutes)")
	}
	return "@every " + (time.Duration(n) * length).String(), nil
}

// awsAt translates the argument of at(…), a single local time.
func awsAt(text string) (string, error) {
	at, err := time.Parse("2006-01-02T15:04:05", text)
	if err != nil {
		return "", errors.New("want a time such as at(2030-01-31T08:00:00)")
	}
	return fmt.Sprintf("%d %d %d %d %d * %d", at.Second(), at.Minute(), at.Hour(), at.Day(), at.Month(), at.Year()), nil
}
