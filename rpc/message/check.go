package message

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/base/names"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// The checks in this file return a one-sentence error that names the field. The at parameter is a
// prefix for the field name, such as "tasks[3].", and may be empty.

// QueueRule describes valid queue and schedule names, for error messages.
const QueueRule = "1 to 128 letters, digits, dots, underscores and hyphens, starting with a letter or digit"

// ValidQueue reports whether a name follows QueueRule.
func ValidQueue(name string) bool { return names.Valid(name, 128) }

// ValidQueuePattern reports whether pattern is a queue's name in which * may stand for any text.
func ValidQueuePattern(pattern string) bool {
	return ValidQueue(strings.ReplaceAll(pattern, "*", "x"))
}

// CheckQueue checks a queue's name.
func CheckQueue(at, field, name string) error {
	if name == "" {
		return fault.Invalid("%s%s is required: the queue's name", at, field)
	}
	if !ValidQueue(name) {
		return fault.Invalid("%s%s %q is not a valid queue name: %s", at, field, Clip(name), QueueRule)
	}
	return nil
}

// CheckServed validates a queue name or pattern, as in a worker's queue list.
func CheckServed(at, field, name string) error {
	if !task.IsPattern(name) {
		return CheckQueue(at, field, name)
	}
	if !ValidQueuePattern(name) {
		return fault.Invalid("%s%s %q is not a valid queue pattern: each '*' matches any characters; %s", at, field, Clip(name), QueueRule)
	}
	return nil
}

// Clip shortens user input for quoting in an error message.
func Clip(s string) string {
	const limit = 80
	return excerpt.Marked(s, limit)
}

// CheckLength checks that s has at most limit bytes.
func CheckLength(at, field, s string, limit int) error {
	if len(s) > limit {
		return fault.OverLimit(at+field, len(s), "bytes", limit, "use a shorter value")
	}
	return nil
}

// CheckRequestID validates a request ID, which may be empty.
func CheckRequestID(id string) error { return CheckLength("", "request_id", id, MaxRequestID) }

// Microseconds validates a field in seconds and converts it to a task.Duration.
func Microseconds(at, field string, seconds float64) (task.Duration, error) {
	if seconds == 0 {
		return 0, nil
	}
	if math.IsNaN(seconds) || seconds < 0 {
		return 0, fault.Invalid("%s%s must not be negative", at, field)
	}
	if seconds > maxDurationSeconds {
		return 0, fault.Invalid("%s%s must not exceed 100 years", at, field)
	}
	return max(task.Duration(math.Round(seconds*1e6)), 1), nil
}

// Moment validates a timestamp and converts it to a task.Time. It returns 0 for nil.
func Moment(at, field string, t *timestamppb.Timestamp) (task.Time, error) {
	if t == nil {
		return 0, nil
	}
	if t.CheckValid() != nil || t.GetSeconds() < 0 {
		return 0, fault.Invalid("%s%s must be between the years 1970 and 9999", at, field)
	}
	return max(t.GetSeconds()*1e6+int64(t.GetNanos())/1000, 1), nil
}

// CheckPriority checks a task's priority.
func CheckPriority(at string, p uint32) error {
	if p > 9 {
		return fault.Invalid("%spriority must be 0 to 9, not %d", at, p)
	}
	return nil
}

// Labels validates labels and converts them to a list sorted by key.
func Labels(field string, m map[string]string) ([]task.Label, error) {
	if len(m) == 0 {
		return nil, nil
	}
	if len(m) > MaxLabels {
		return nil, fault.OverLimit(field, len(m), "labels", MaxLabels, "use fewer labels")
	}
	list := make([]task.Label, 0, len(m))
	for k, v := range m {
		if k == "" {
			return nil, fault.Invalid("%s has an empty key", field)
		}
		if len(k) > MaxLabelKey {
			return nil, fault.Invalid("%s has the key %q, but a key may have at most %d bytes: use a shorter key",
				field, Clip(k), MaxLabelKey)
		}
		if len(v) > MaxLabelValue {
			return nil, fault.OverLimit(fmt.Sprintf("%s[%q]", field, k), len(v), "bytes", MaxLabelValue, "use a shorter value")
		}
		list = append(list, task.Label{Key: k, Value: v})
	}
	sortLabels(list)
	return list, nil
}

// Backoff validates and converts a backoff. For nil it returns the zero value, which selects the
// queue's backoff.
func Backoff(at string, b *pb.Backoff) (task.Backoff, error) {
	if b == nil {
		return task.Backoff{}, nil
	}
	var (
		out task.Backoff
		err error
	)
	if out.Initial, err = Microseconds(at, "backoff.initial_seconds", b.GetInitialSeconds()); err != nil {
		return out, err
	}
	if out.Maximum, err = Microseconds(at, "backoff.maximum_seconds", b.GetMaximumSeconds()); err != nil {
		return out, err
	}
	if out.Maximum != 0 && out.Maximum < out.Initial {
		return out, fault.Invalid("%sbackoff.maximum_seconds must not be below initial_seconds", at)
	}
	if m := b.GetMultiplier(); m != 0 {
		if !(m >= 1 && m <= 1000) {
			return out, fault.Invalid("%sbackoff.multiplier must be 1 to 1000", at)
		}
		out.Multiplier = uint32(math.Round(m * 1000))
	}
	if n := len(b.GetDelaysSeconds()); n > maxDelays {
		return out, fault.OverLimit(at+"backoff.delays_seconds", n, "delays", maxDelays, "list fewer; the last delay repeats")
	}
	for _, d := range b.GetDelaysSeconds() {
		us, err := Microseconds(at, "backoff.delays_seconds", d)
		if err != nil {
			return out, err
		}
		out.Delays = append(out.Delays, us)
	}
	return out, nil
}

// TaskIDs parses a list of IDs.
func TaskIDs(at, field string, ids []string, limit int) ([]task.ID, error) {
	if len(ids) > limit {
		return nil, fault.OverLimit(at+field, len(ids), "IDs", limit, "list fewer tasks")
	}
	list := make([]task.ID, len(ids))
	for i, s := range ids {
		id, err := task.ParseID(s)
		if err != nil {
			return nil, fault.Invalid("%s%s[%d] %q is %v", at, field, i, Clip(s), err)
		}
		list[i] = id
	}
	return list, nil
}

// TaskID parses the ID of a task.
func TaskID(field, s string) (task.ID, error) {
	if s == "" {
		return 0, fault.Invalid("%s is required: a task ID", field)
	}
	id, err := task.ParseID(s)
	if err != nil {
		return 0, fault.Invalid("%s %q is %v", field, Clip(s), err)
	}
	return id, nil
}

// TaskRef names a task either by its ID or by its unique key.
type TaskRef struct {
	ID               task.ID
	Queue, UniqueKey string
}

// ByKey reports whether the task is named by its unique key.
func (r TaskRef) ByKey() bool { return r.UniqueKey != "" }

// KeyedRequest is a request that can name its task by a unique key.
type KeyedRequest interface {
	GetQueue() string
	GetUniqueKey() string
}

// NamesKey reports whether a request has any part of a unique key.
func NamesKey(req KeyedRequest) bool { return req.GetQueue() != "" || req.GetUniqueKey() != "" }

// ParseTaskRef returns the task that a request names. id is the value of its ID field. An older
// member ignores the key, and refuses the request because it has no ID. A request must therefore
// not have both.
func ParseTaskRef(field, id string, req KeyedRequest) (ref TaskRef, err error) {
	if !NamesKey(req) {
		ref.ID, err = TaskID(field, id)
		return ref, err
	}
	ref = TaskRef{Queue: req.GetQueue(), UniqueKey: req.GetUniqueKey()}
	if id != "" || ref.Queue == "" || ref.UniqueKey == "" {
		return ref, fault.Invalid("either %s, or queue and unique_key, are required", field)
	}
	if err := CheckQueue("", "queue", ref.Queue); err != nil {
		return ref, err
	}
	return ref, CheckLength("", "unique_key", ref.UniqueKey, MaxUniqueKey)
}

// NoHolder returns the error for a unique key that no task holds.
func NoHolder(queue, key string) error {
	return fault.NotFound("no task in queue %q holds the unique key %q: it was not enqueued yet, has finished or is a dead letter", queue, Clip(key))
}

// maxAttempts is the highest limit on attempts that a request may set. The ticks of a schedule can
// raise the limit of its run beyond it.
const maxAttempts = 10_000

// Attempts validates a limit on attempts. Zero selects the queue's default.
func Attempts(field string, n uint32) (uint16, error) {
	if n > maxAttempts {
		return 0, fault.Invalid("%s must be at most %d, not %d", field, maxAttempts, n)
	}
	return uint16(n), nil
}

// Deaths validates a limit on worker deaths. Zero selects the queue's default.
func Deaths(field string, n uint32) (uint8, error) {
	if n > 100 {
		return 0, fault.Invalid("%s must be at most 100, not %d", field, n)
	}
	return uint8(n), nil
}

func sortLabels(list []task.Label) {
	slices.SortFunc(list, func(a, b task.Label) int { return strings.Compare(a.Key, b.Key) })
}

// BatchID parses a batch ID, which has the same format as a task ID.
func BatchID(field, s string) (task.ID, error) {
	if s == "" {
		return 0, fault.Invalid("%s is required: a batch's ID", field)
	}
	id, err := task.ParseID(s)
	if err != nil {
		return 0, fault.Invalid("%s %q is not a batch ID: want the 13 characters that CreateBatch returned", field, Clip(s))
	}
	return id, nil
}
