package schedules

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// maxPlaceholderWarnings limits the warnings about one schedule's templates.
const maxPlaceholderWarnings = 10

var (
	placeholders = []string{task.PlaceholderTime, task.PlaceholderUnix, task.PlaceholderDate, task.PlaceholderSchedule}
	// placeholderLike matches a word in double braces, and a placeholder's name in the single
	// braces that format strings leave.
	placeholderLike = regexp.MustCompile(`(?i)\{\{\s*\.?[a-z][^{}"\n]{0,60}\}\}|\{\{?\s*(nominal[ _-]?[a-z]{0,20}|schedule)\s*\}\}?`)
)

// checkPlaceholders sets ExpandAll if a schedule's templates need it, and warns of placeholders
// that would reach tasks unchanged. These are not errors, because a payload may be a template for
// its handler.
func checkPlaceholders(c *task.PutSchedule) (warnings []string, err error) {
	warn := func(format string, args ...any) {
		if w := fmt.Sprintf(format, args...); len(warnings) < maxPlaceholderWarnings && !slices.Contains(warnings, w) {
			warnings = append(warnings, w)
		}
	}
	scan := func(field string, text []byte, replaced bool) {
		if bytes.IndexByte(text, '{') < 0 {
			return
		}
		for _, match := range placeholderLike.FindAll(text, -1) {
			switch found := string(match); {
			case !replaced:
				warn("%s in %s is not replaced: placeholders work only in the payload and the unique key", found, field)
			case !slices.Contains(placeholders, found):
				warn("%s in %s is not a placeholder and is not replaced: %s", found, field, placeholderAdvice(found))
			}
		}
	}
	for _, t := range templatesOf(&c.Template, c.Group) {
		key := longestExpansion(t, c.Name).UniqueKey
		switch {
		case len(key) > message.MaxUniqueKey:
			return nil, fault.Invalid(
				"unique_key has up to %d bytes after its placeholders are expanded, but may have at most %d: shorten it",
				len(key), message.MaxUniqueKey)
		case key != t.UniqueKey:
			c.Policy.ExpandAll = true
		}
		if usesDate(t) {
			c.Policy.ExpandAll = true
		}
		scan("the payload", t.Payload, true)
		scan("the unique key", []byte(t.UniqueKey), true)
		scan("the kind", []byte(t.Kind), false)
		scan("the fair key", []byte(t.FairKey), false)
		scan("the singleton key", []byte(t.SingletonKey), false)
		scan("the sticky key", []byte(t.StickyKey), false)
		scan("the failure handler's kind", []byte(t.OnFailure.Kind), false)
		for _, l := range slices.Concat(t.Labels, t.Require) {
			scan("a label", []byte(l.Value), false)
		}
	}
	if c.Group != nil {
		scan("the name", []byte(c.Group.Name), false)
	}
	return warnings, nil
}

func usesDate(t *task.NewTask) bool {
	return bytes.Contains(t.Payload, []byte(task.PlaceholderDate)) || strings.Contains(t.UniqueKey, task.PlaceholderDate)
}

// describeLiterals returns an addition to the description of a schedule that was stored before some
// of its placeholders were supported.
func describeLiterals(s *task.Schedule) string {
	literal := func(t *task.NewTask) bool {
		return usesDate(t) || slices.ContainsFunc(placeholders, func(p string) bool { return strings.Contains(t.UniqueKey, p) })
	}
	if s.Policy.ExpandAll || !slices.ContainsFunc(templatesOf(&s.Template, s.Group), literal) {
		return ""
	}
	return "; some placeholders are not replaced until it is put again"
}

func placeholderAdvice(found string) string {
	names := make([]string, len(placeholders))
	for i, p := range placeholders {
		names[i] = strings.Trim(p, "{}")
	}
	if name := input.Nearest(strings.ToLower(strings.Trim(found, "{}. \t")), names); name != "" {
		return "write {{" + name + "}}"
	}
	return "the placeholders are " + strings.Join(placeholders, ", ")
}

// templatesOf returns all tasks of a schedule, including callbacks.
func templatesOf(single *task.NewTask, g *task.TaskGroup) []*task.NewTask {
	if g == nil {
		return []*task.NewTask{single}
	}
	all := slices.DeleteFunc(slices.Clone(g.Callbacks[:]), func(t *task.NewTask) bool { return t == nil })
	for i := range g.Tasks {
		all = append(all, &g.Tasks[i])
	}
	return all
}

// longestExpansion returns a copy of a template with the longest values for its placeholders.
func longestExpansion(t *task.NewTask, schedule string) *task.NewTask {
	expanded := *t
	policy := task.SchedulePolicy{ExpandAll: true}
	policy.Expand(&expanded, schedule, time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC).UnixMicro(), 0)
	return &expanded
}
