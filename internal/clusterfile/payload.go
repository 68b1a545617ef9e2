package clusterfile

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ScheduleMessage is a schedule in a request or a response.
type ScheduleMessage interface {
	GetName() string
	GetSpec() *rowlockv1.ScheduleSpec
	GetTask() *rowlockv1.NewTask
	GetWorkflow() *rowlockv1.ScheduledWorkflow
	GetBatch() *rowlockv1.ScheduledBatch
	GetMisfire() *rowlockv1.Misfire
	GetOverlap() rowlockv1.Overlap_Policy
	GetHistoryTicks() uint32
	GetMaxRuns() uint32
	GetMaxFailures() uint32
	GetDeadlineSeconds() float64
	GetPaused() bool
}

// Templates returns the tasks of a schedule, including callbacks, in a fixed order.
func Templates(s ScheduleMessage) []*rowlockv1.NewTask {
	b := s.GetBatch()
	all := []*rowlockv1.NewTask{s.GetTask(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete()}
	all = slices.Concat(all, s.GetWorkflow().GetTasks(), b.GetTasks())
	return slices.DeleteFunc(all, func(t *rowlockv1.NewTask) bool { return t == nil })
}

// HasPayload reports whether a task has a payload.
func HasPayload(t *rowlockv1.NewTask) bool { return len(t.GetPayload()) > 0 }

// SameJSON reports whether two payloads are equal, or are JSON that differs only in its spacing and in
// how its strings are escaped. The order of keys and the digits of numbers count.
func SameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	first := jsontext.Value(bytes.Clone(a))
	second := jsontext.Value(bytes.Clone(b))
	duplicates := jsontext.AllowDuplicateNames(true)
	if first.Format(duplicates) != nil || second.Format(duplicates) != nil { // such as an unpaired surrogate
		return first.Compact() == nil && second.Compact() == nil && bytes.Equal(first, second)
	}
	return bytes.Equal(first, second)
}
