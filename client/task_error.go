package client

import (
	"context"
	"encoding/base64"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TaskError describes a failed attempt. Cause is failed, permanent, timeout or worker_lost.
type TaskError struct {
	At       time.Time `json:"at,omitzero"`
	Attempt  int       `json:"attempt"`
	Cause    string    `json:"cause"`
	Message  string    `json:"message"`
	WorkerID string    `json:"worker_id,omitempty"`

	// Summary is the line of Message that names the cause. It is empty if the message is one short
	// line.
	Summary string `json:"summary,omitempty"`

	// Step is the name of the step whose attempt failed. It is empty if the task's own attempt
	// failed.
	Step string `json:"step,omitempty"`

	// StepAttempt counts the step's attempts from 1.
	StepAttempt int `json:"step_attempt,omitempty"`

	// Detail is the error's full text, if the worker had payload keys, so that Message has only the
	// error's type. Like the payload, it requires the key, and OmitPayload omits it.
	Detail string `json:"detail_text,omitempty" api:"-"`

	// StoredDetail is set instead of Detail if that was not decoded. It is in base64.
	StoredDetail string `json:"detail,omitempty" api:"-"`

	// DetailDropped reports that the servers did not keep the detail, for example to save memory.
	DetailDropped bool `json:"detail_dropped,omitempty"`
}

func (e *TaskError) complete(p *rowlockv1.TaskError) {
	e.StoredDetail = base64.StdEncoding.EncodeToString(p.GetDetail())
}

// decodeDetail sets Detail from the stored detail, unless the codec cannot decode that.
func (e *TaskError) decodeDetail(ctx context.Context, codec Codec, stored []byte) {
	if text, err := decodeData(ctx, codec, ErrorSubject, stored); err == nil {
		e.Detail = string(text)
		e.StoredDetail = ""
	}
}

// detailBytes returns the detail for an import: as it was stored, or else its text.
func (e *TaskError) detailBytes() []byte {
	if stored, err := base64.StdEncoding.DecodeString(e.StoredDetail); err == nil && len(stored) > 0 {
		return stored
	}
	if e.Detail == "" {
		return nil
	}
	return []byte(e.Detail)
}
