package task

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"
)

// QuotaLimit identifies one limit of a quota by the name of its field in the API.
type QuotaLimit string

// The limits.
const (
	LimitMemory    QuotaLimit = "memory_bytes"
	LimitPayloads  QuotaLimit = "payload_bytes"
	LimitHistory   QuotaLimit = "history_bytes"
	LimitQueues    QuotaLimit = "queues"
	LimitSchedules QuotaLimit = "schedules"
	LimitRate      QuotaLimit = "rate"
	// LimitSessions is the share of LimitMemory that worker sessions may use.
	LimitSessions QuotaLimit = "session_bytes"
)

// sessionShare is the inverse of LimitSessions' share.
const sessionShare = 4

// Of returns the amount that the limit applies to. It is 0 for LimitRate.
func (u *QuotaUse) Of(limit QuotaLimit) uint64 {
	switch limit {
	case LimitMemory:
		return u.MemoryBytes
	case LimitPayloads:
		return u.PayloadBytes
	case LimitHistory:
		return u.HistoryBytes
	case LimitQueues:
		return u.Queues
	case LimitSchedules:
		return u.Schedules
	case LimitSessions:
		return u.SessionBytes
	default:
		return 0
	}
}

// Describe returns one limit of the quota and its use.
func (q *Quota) Describe(limit QuotaLimit) QuotaError {
	l := &q.Limits
	bounds := QuotaUse{
		l.MemoryBytes, (l.MemoryBytes + sessionShare - 1) / sessionShare, l.PayloadBytes, l.HistoryBytes, l.Queues, l.Schedules, useParts{},
	}
	return QuotaError{Pattern: q.Pattern, Limit: limit, Used: q.Use.Of(limit), Max: bounds.Of(limit), Rate: l.Rate, parts: q.Use.parts}
}

// QuotaError refuses work that would exceed a limit of a quota.
type QuotaError struct {
	Pattern string
	Limit   QuotaLimit
	// Used and Max are the use and the limit; Max is 0 if it is unlimited. For LimitRate, Used is
	// how many tasks the quota is ahead of Rate.
	Used, Max uint64
	// Asked is what the request and others in progress would add.
	Asked uint64
	Rate  Rate
	// RetryAfter is when to repeat a request that only has to wait.
	RetryAfter time.Duration

	parts useParts
}

// useParts holds the bytes of a quota's use that do not belong to its own unfinished tasks.
type useParts [partOutsidePayloads + 1]uint64

const (
	partDead = iota
	partWindows
	partSessions
	partQueues
	partSchedules
	partGroups
	partOutside      // overlaps the others; see MarkOutside
	partDeadPayloads // those above are parts of memory
	partOutsidePayloads
)

// QuotaPart is what one kind of record uses of a limit.
type QuotaPart struct {
	Name   string
	Bytes  uint64
	remedy string
}

// Parts returns what uses a limit on memory or payloads, largest first.
func (e *QuotaError) Parts() []QuotaPart {
	of := e.parts
	if e.Limit == LimitPayloads {
		of = useParts{partDead: of[partDeadPayloads]}
	} else if e.Limit != LimitMemory {
		return nil
	}
	parts := []QuotaPart{
		{"tasks", e.Used, "let tasks finish or cancel them"},
		{"dead_letters", of[partDead], "retry or delete dead letters"},
		{"unique_windows", of[partWindows], "wait until the windows of unique keys end"},
		{"sessions", of[partSessions], "close worker sessions"},
		{"queues", of[partQueues], "delete unused queues"},
		{"schedules", of[partSchedules], "delete unused schedules"},
		{"workflows_and_batches", of[partGroups], "finish or cancel workflows and batches"},
	}
	for _, p := range parts[1:] {
		parts[0].Bytes -= p.Bytes
	}
	slices.SortStableFunc(parts, func(a, b QuotaPart) int { return cmp.Compare(b.Bytes, a.Bytes) })
	return slices.DeleteFunc(parts, func(p QuotaPart) bool { return p.Bytes == 0 })
}

// Percent returns the use as a percentage of the limit, which must not be 0.
func (e *QuotaError) Percent() uint64 {
	high, low := bits.Mul64(e.Used, 100)
	if high >= e.Max {
		return 1<<64 - 1
	}
	percent, _ := bits.Div64(high, low, e.Max)
	return percent
}

// Reached reports whether a limit leaves no room. Memory has none once an ordinary task may not fit.
func (e *QuotaError) Reached() bool {
	if e.Limit == LimitMemory {
		return e.Max != 0 && e.Used+NewTaskFootprint > e.Max
	}
	return e.Max != 0 && e.Used >= e.Max
}

// Usage names the quota, the limit and its use.
func (e *QuotaError) Usage() string {
	var unit string
	switch e.Limit {
	case LimitRate:
		return fmt.Sprintf("quota %q allows %d tasks per %s (rate), and is %d tasks ahead",
			e.Pattern, e.Rate.Tasks, time.Duration(e.Rate.Per)*time.Microsecond, e.Used)
	case LimitSessions:
		unit = "bytes for worker sessions (a quarter of memory_bytes)"
	case LimitMemory:
		unit = "bytes of memory (memory_bytes)"
	case LimitPayloads:
		unit = "bytes of payloads and step results (payload_bytes)"
	default:
		unit = string(e.Limit)
	}
	if parts := e.Parts(); len(parts) > 0 {
		unit += fmt.Sprintf(", of which %s use %d", strings.ReplaceAll(parts[0].Name, "_", " "), parts[0].Bytes)
	}
	return fmt.Sprintf("quota %q has %d of at most %d %s", e.Pattern, e.Used, e.Max, unit)
}

// Remedy says how to get below the limit.
func (e *QuotaError) Remedy() string {
	const raise = ", or ask an administrator to raise it with 'rowlock quota set'"
	switch e.Limit {
	case LimitRate:
		return "slow down" + raise
	case LimitQueues:
		return "delete unused queues" + raise
	case LimitSchedules:
		return "delete unused schedules" + raise
	case LimitSessions:
		return "reuse or close sessions" + raise
	}
	if parts := e.Parts(); len(parts) > 0 && e.Asked <= max(e.Max, e.Used) {
		return parts[0].remedy + raise
	}
	return "send less at once" + raise
}

func (e *QuotaError) Error() string {
	if e.Limit != LimitRate && e.Used < e.Max {
		return fmt.Sprintf("%s, and no room for %d more: %s", e.Usage(), e.Asked, e.Remedy())
	}
	return e.Usage() + ": " + e.Remedy()
}
