package render

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/taskoption"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// NewRecord converts a task for an export file. It is like NewTask, but uses base64 for any payload, result or journal value that would not
// be read back byte for byte as embedded JSON.
func NewRecord(t *rowlockv1.Task) Task {
	r := NewTask(t)
	r.Payload, r.PayloadBase64 = exact(t.GetPayload())
	r.Result, r.ResultBase64 = exact(t.GetResult())
	for i, e := range t.GetJournal().GetEntries() {
		r.Journal.Entries[i].Value, r.Journal.Entries[i].ValueBase64 = exact(e.GetValue())
	}
	return r
}

// exact returns b as JSON if it is compact JSON, and otherwise as raw bytes.
func exact(b Bytes) (json.RawMessage, []byte) {
	var compact bytes.Buffer
	if text := b.asJSON(); text != nil && json.Compact(&compact, text) == nil && bytes.Equal(compact.Bytes(), b) {
		return text, nil
	}
	return nil, b
}

var optionsToProto = taskoption.Copier[rowlockv1.Task, Task]()

// Proto converts an exported task back to the API's form. Errors name the invalid field.
func (t Task) Proto() (*rowlockv1.Task, error) {
	state, known := rowlockv1.Task_State_value[t.State]
	if !known || state == 0 {
		return nil, fmt.Errorf("state %q: want scheduled, blocked, pending, running, completed, cancelled or dead_letter", t.State)
	}
	p := &rowlockv1.Task{
		Id: t.ID, State: rowlockv1.Task_State(state), Reason: t.Reason,
		Attempt: t.Attempt, RetryCount: t.RetryCount, WorkerDeaths: t.WorkerDeaths,
		WorkerId: t.WorkerID, EnqueuedAt: stampOf(t.EnqueuedAt), RunAt: stampOf(t.RunAt),
		StartedAt: stampOf(t.StartedAt), FinishedAt: stampOf(t.FinishedAt), ExpiresAt: stampOf(t.ExpiresAt),
		DependsOn: t.DependsOn,
		RetryOf:   t.RetryOf, OriginQueue: t.OriginQueue, WorkflowId: t.WorkflowID, BatchId: t.BatchID, Schedule: t.Schedule,
		SpawnedBy: t.SpawnedBy, KeyPrefix: ifSet(t.KeyPrefix), CancelAt: stampOf(t.CancelAt), CancelDelivered: ifSet(t.CancelDelivered),
		WaitingFor: t.WaitingFor, Unreceived: t.Unreceived,
	}
	optionsToProto(p, &t)
	if t.PayloadBytes > 0 && len(t.Payload) == 0 && len(t.PayloadBase64) == 0 {
		return nil, fmt.Errorf("payload is missing: payload_bytes says that the task has one of %d bytes", t.PayloadBytes)
	}
	p.PayloadBytes = 0 // users who edit a payload need not update its length
	var err error
	if p.Payload, err = oneOf("payload", t.Payload, t.PayloadBase64); err != nil {
		return nil, err
	}
	if p.Result, err = oneOf("result", t.Result, t.ResultBase64); err != nil {
		return nil, err
	}
	if p.Journal, err = t.Journal.proto(); err != nil {
		return nil, err
	}
	if b := t.Backoff; b != nil {
		p.Backoff = &rowlockv1.Backoff{
			InitialSeconds: b.InitialSeconds, MaximumSeconds: b.MaximumSeconds, Multiplier: b.Multiplier, DelaysSeconds: b.DelaysSeconds,
		}
	}
	for _, e := range t.Errors {
		p.Errors = append(p.Errors, &rowlockv1.TaskError{
			At: stampOf(e.At), Attempt: e.Attempt, Cause: e.Cause, Message: e.Message, WorkerId: e.WorkerID,
		})
	}
	return p, t.setDependencies(p)
}

func (t Task) setDependencies(p *rowlockv1.Task) error {
	for i, d := range t.Dependencies {
		when, known := rowlockv1.Dependency_When_value[d.When]
		if !known {
			return fmt.Errorf("dependencies[%d].when %q: want success, failure or any", i, d.When)
		}
		p.Dependencies = append(p.Dependencies, &rowlockv1.Dependency{TaskId: d.TaskID, When: rowlockv1.Dependency_When(when)})
	}
	policy, known := rowlockv1.ParentFailure_value[t.OnParentFailure]
	if t.OnParentFailure != "" && !known {
		return fmt.Errorf("on_parent_failure %q: want dead_letter or cancel", t.OnParentFailure)
	}
	p.OnParentFailure = rowlockv1.ParentFailure(policy)
	return nil
}

func oneOf(field string, text json.RawMessage, raw []byte) ([]byte, error) {
	if len(text) > 0 && len(raw) > 0 {
		return nil, errors.New(field + " and " + field + "_base64 are mutually exclusive")
	}
	if len(text) > 0 {
		return text, nil
	}
	return raw, nil
}

// stampOf converts a time to a protobuf timestamp. It returns nil if t is nil or zero.
func stampOf(t *time.Time) *timestamppb.Timestamp {
	if t == nil || t.IsZero() {
		return nil
	}
	return timestamppb.New(*t)
}

// Bytes is a payload or a result. It is printed as JSON if all JSON parsers can read it, and otherwise as base64.
type Bytes []byte

// asJSON returns b if it can be embedded as JSON, and otherwise nil.
func (b Bytes) asJSON() json.RawMessage {
	if message.IsPortableJSON(b) {
		return json.RawMessage(b)
	}
	return nil
}

// asBase64 returns nil if b can be embedded as JSON. Otherwise it returns b as a []byte, which encoding/json writes as base64.
func (b Bytes) asBase64() []byte {
	if b.asJSON() != nil {
		return nil
	}
	return b
}

// text formats b for a table. The parameter most is the number of characters after which it is truncated.
func (b Bytes) text(most int) string {
	if len(b) == 0 {
		return ""
	}
	if id := keyring.KeyID(b); id != "" {
		return fmt.Sprintf("encrypted with key %s: to read it, pass the key file with --payload-keys", id)
	}
	s := string(b)
	if !utf8.ValidString(s) {
		return "(binary)"
	}
	if runes := []rune(s); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return s
}
