package render

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Quota is the output form of a quota.
type Quota struct {
	Pattern   string      `json:"pattern"`
	Limits    QuotaLimits `json:"limits"`
	Use       QuotaUse    `json:"use"`
	Reached   []string    `json:"reached"`
	Refusing  []string    `json:"refusing,omitempty"`
	ManagedBy string      `json:"managed_by,omitempty"`
	ChangedAt *time.Time  `json:"changed_at,omitempty"`

	MemoryParts  map[string]uint64 `json:"memory_parts,omitempty"`
	PayloadParts map[string]uint64 `json:"payload_parts,omitempty"`

	StepsTakeTurns bool `json:"steps_take_turns,omitempty"`

	ETag string `json:"etag,omitempty"`
}

// QuotaLimits holds a quota's limits. An omitted limit is unlimited.
type QuotaLimits struct {
	MemoryBytes  uint64 `json:"memory_bytes,omitempty"`
	PayloadBytes uint64 `json:"payload_bytes,omitempty"`
	HistoryBytes uint64 `json:"history_bytes,omitempty"`
	Queues       uint64 `json:"queues,omitempty"`
	Schedules    uint64 `json:"schedules,omitempty"`
	Rate         *Rate  `json:"rate,omitempty"`
}

// QuotaUse is what the queues of a quota use.
type QuotaUse struct {
	MemoryBytes  uint64 `json:"memory_bytes"`
	PayloadBytes uint64 `json:"payload_bytes"`
	HistoryBytes uint64 `json:"history_bytes"`
	Queues       uint64 `json:"queues"`
	Schedules    uint64 `json:"schedules"`
}

// NewQuota converts a quota from the API.
func NewQuota(q *rowlockv1.Quota) Quota { return one[Quota](q) }

// NewQuotas converts a page of quotas.
func NewQuotas(list []*rowlockv1.Quota) []Quota { return all[Quota](list) }

var quotaColumns = []string{"pattern", "memory", "payloads", "history", "queues", "schedules", "rate", "reached"}

// cells returns the values of quotaColumns.
func (q *Quota) cells() []string {
	of := func(format func(uint64) string, used, limit uint64) string {
		if limit == 0 {
			return format(used)
		}
		return format(used) + " of " + format(limit)
	}
	count := func(n uint64) string { return strconv.FormatUint(n, 10) }
	l := &q.Limits
	u := &q.Use
	return []string{
		q.Pattern, of(Size, u.MemoryBytes, l.MemoryBytes), of(Size, u.PayloadBytes, l.PayloadBytes), of(Size, u.HistoryBytes, l.HistoryBytes),
		of(count, u.Queues, l.Queues), of(count, u.Schedules, l.Schedules), l.Rate.text(), strings.Join(q.Reached, ", "),
	}
}

// summary names the quota, and the limits at which it refuses new work.
func (q *Quota) summary() string {
	if len(q.Reached) == 0 {
		return q.Pattern
	}
	return q.Pattern + ", full: " + strings.Join(q.Reached, ", ")
}

// Table adds the quota's details to table.
func (q *Quota) Table(table *Table) {
	for i, cell := range q.cells() {
		table.Pair(quotaColumns[i], cell)
	}
	table.Pair("owner", q.ManagedBy)
	list := func(of string, parts map[string]uint64) {
		for _, name := range slices.Sorted(maps.Keys(parts)) {
			table.Pair(of+strings.ReplaceAll(name, "_", " "), Size(parts[name]))
		}
	}
	list("memory of ", q.MemoryParts)
	list("payloads of ", q.PayloadParts)
}

// Quotas adds a row for each quota.
func Quotas(table *Table, list []Quota) {
	table.Head(quotaColumns...)
	for i := range list {
		var row []any
		for _, cell := range list[i].cells() {
			row = append(row, cell)
		}
		table.Row(row...)
	}
}
