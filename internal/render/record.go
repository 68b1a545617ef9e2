package render

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// NewRecord converts a task for an export file. It is like NewTask, but uses base64 for any
// payload, result or journal value that would not be read back byte for byte as embedded JSON. It
// omits what an import ignores or derives:
// interruptions, the running and failing steps, missed steps, summaries of errors, and the
// marks of backoffs.
func NewRecord(t *rowlockv1.Task) Task {
	r := NewTask(t)
	r.Interruptions = nil
	r.RunningStep = nil
	r.FailingStep = nil
	r.StepRetryAt = nil
	r.MissedSteps = nil
	for _, list := range [][]TaskError{r.Errors, r.StepErrors} {
		for i := range list {
			list[i].Summary = ""
		}
	}
	r.Payload, r.PayloadBase64 = exact(t.GetPayload())
	if !r.ResultDropped {
		r.Result, r.ResultBase64 = exact(t.GetResult())
	}
	for i, e := range t.GetJournal().GetEntries() {
		r.Journal.Entries[i].Value, r.Journal.Entries[i].ValueBase64 = exact(e.GetValue())
		if e.GetBackoff() {
			r.Journal.Entries[i].Backoff = nil
		}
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

// Proto converts an exported task back to the API's form. Errors name the invalid field.
func (t Task) Proto() (*rowlockv1.Task, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	p := new(rowlockv1.Task)
	view.Copy(rules, p, &t)
	if t.ResultDropped {
		p.Result = []byte(largevalue.Dropped)
	}
	for i, e := range t.Errors {
		p.Errors[i].Detail = slices.Concat([]byte(e.Detail), e.DetailBase64) // it has at most one
	}
	p.PayloadBytes = 0 // users who edit a payload need not update its length
	p.HeartbeatAt = nil
	p.NominalAt = nil
	p.Progress = nil
	p.Interruptions = nil
	p.Redacted = nil
	p.Token = 0
	p.Fingerprint = ""
	p.Ref = ""
	p.CallbackOf = ""
	p.Callback = ""
	return p, nil
}

func (t *Task) check() error {
	if rowlockv1.Task_State_value[t.State] == 0 {
		return fmt.Errorf("state %q: want scheduled, blocked, pending, running, completed, cancelled or dead_letter", t.State)
	}
	if t.PayloadBytes > 0 && len(t.Payload) == 0 && len(t.PayloadBase64) == 0 {
		return fmt.Errorf("payload is missing: payload_bytes says that the task has one of %d bytes", t.PayloadBytes)
	}
	err := cmp.Or(atMostOne("payload", t.Payload, t.PayloadBase64), atMostOne("result", t.Result, t.ResultBase64), t.Journal.check())
	if err != nil {
		return err
	}
	for i, e := range t.Errors {
		if err := atMostOne("detail", []byte(e.Detail), e.DetailBase64); err != nil {
			return fmt.Errorf("errors[%d].%w", i, err)
		}
	}
	for i, d := range t.Dependencies {
		if _, known := rowlockv1.Dependency_When_value[d.When]; !known {
			return fmt.Errorf("dependencies[%d].when %q: want success, failure or any", i, d.When)
		}
	}
	if _, known := rowlockv1.ParentFailure_value[t.OnParentFailure]; t.OnParentFailure != "" && !known {
		return fmt.Errorf("on_parent_failure %q: want dead_letter or cancel", t.OnParentFailure)
	}
	return nil
}

func atMostOne(field string, text json.RawMessage, raw Base64) error {
	if len(text) > 0 && len(raw) > 0 {
		return errors.New(field + " and " + field + "_base64 are mutually exclusive")
	}
	return nil
}

// stampOf converts a time to a protobuf timestamp. It returns nil if t is nil or zero.
func stampOf(t *time.Time) *timestamppb.Timestamp {
	if t == nil || t.IsZero() {
		return nil
	}
	return timestamppb.New(*t)
}

// Bytes is a payload or a result. It is printed as JSON if all JSON parsers can read it, and
// otherwise as base64.
type Bytes []byte

// Base64 is the form of Bytes that cannot be embedded as JSON.
type Base64 []byte

// asJSON returns b if it can be embedded as JSON, and otherwise nil.
func (b Bytes) asJSON() json.RawMessage {
	if message.IsPortableJSON(b) {
		return json.RawMessage(b)
	}
	return nil
}

// asBase64 returns nil if b can be embedded as JSON. Otherwise it returns b as a []byte, which
// encoding/json writes as base64.
func (b Bytes) asBase64() []byte {
	if b.asJSON() != nil {
		return nil
	}
	return b
}

// droppedText is what a table shows for a dropped value.
const droppedText = "dropped, because it was too large or could not be encoded"

// text formats b for a table. The parameter most is the number of characters after which it is
// truncated.
func (b Bytes) text(most int) string {
	if len(b) == 0 {
		return ""
	}
	if largevalue.IsDropped(b) {
		return droppedText
	}
	if largevalue.IsReference(b) {
		return "stored elsewhere as " + largevalue.Name(b)
	}
	if id := keyring.KeyID(b); id != "" {
		return fmt.Sprintf("encrypted with key %s: to read it, pass the key file with --payload-keys", id)
	}
	s := string(b)
	if !utf8.ValidString(s) {
		return "(binary)"
	}
	return excerpt.MarkedRunes(s, most)
}
