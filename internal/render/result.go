package render

import (
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Result is the result for one task of a request that names several.
type Result struct {
	ID         string  `json:"id"`
	NewID      string  `json:"new_id,omitempty"`
	DeadLetter bool    `json:"dead_letter,omitempty"`
	Error      *Status `json:"error,omitempty"`
}

// Status is the error for one item of a request.
type Status struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Reason  string `json:"reason,omitempty"`
}

// NewStatus converts a status from the API. It returns nil if the status is OK.
func NewStatus(s *rowlockv1.Status) *Status {
	if s.GetCode() == int32(codes.OK) {
		return nil
	}
	return &Status{Code: codes.Code(s.GetCode()).String(), Message: s.GetMessage(), Reason: s.GetReason()}
}

// NewResults converts task results from the API.
func NewResults(list []*rowlockv1.TaskResult) []Result { return all[Result](list) }

// Results returns a function that adds a row for each result. done is the text for a success.
func Results(done string) func(*Table, []Result) {
	return func(t *Table, page []Result) {
		t.Head("id", "result")
		for _, r := range page {
			switch {
			case r.Error != nil:
				t.Row(r.ID, strings.TrimPrefix(r.Error.Message, "task "+r.ID+" "))
			case r.DeadLetter:
				t.Row(r.ID, done+", and is "+oneDeath)
			case r.NewID != "" && r.NewID != r.ID:
				t.Row(r.ID, done+" as "+r.NewID)
			default:
				t.Row(r.ID, done)
			}
		}
	}
}

// Enqueued is one accepted task.
type Enqueued struct {
	TaskID string `json:"task_id"`
	// Existing is set if the unique key was taken. TaskID is then the task that holds the key.
	Existing bool `json:"existing"`
}

// oneDeath says what became of a task that must not start again.
const oneDeath = "now a dead letter, because it had started and allows only one worker death"

// OneDeathRows adds a row for each task that an eviction or a reset has made a dead letter.
func OneDeathRows(t *Table, ids []string) {
	for _, id := range ids {
		t.Row("task " + id + " is " + oneDeath)
	}
}
