package client

import (
	"context"
	"fmt"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Codec encodes payloads and results before they are sent to the servers, and decodes them for
// handlers and readers. Package keyring provides a Codec that encrypts. All programs that enqueue,
// run or read a cluster's tasks must use the same codec. It must be safe for concurrent use, and is
// not called for empty data. The size limits of values apply to its output, so a codec can compress
// a large value or store it elsewhere.
//
// The subject identifies the data as payload:KIND, result:TASK-ID, output:TASK-ID, step:NAME,
// checkpoint:NAME, signal:NAME or error:attempt, and is the same for Encode and Decode. A codec can
// detect swapped data by binding it to the subject, for example as a cipher's associated data or a
// key service's encryption context.
//
// Decode also receives data that was sent without a codec, and should return it unchanged. Its
// errors are treated like handler errors: worker.Snooze postpones the task, worker.Permanent
// dead-letters it, and any other error causes a retry.
type Codec interface {
	Encode(ctx context.Context, subject string, data []byte) ([]byte, error)
	Decode(ctx context.Context, subject string, data []byte) ([]byte, error)
}

// Codec returns the configured codec. The default is an empty keyring, which encrypts nothing and
// reports the key ID of encrypted data.
func (c *Client) Codec() Codec { return c.config.Codec }

// PayloadSubject returns the codec subject for payloads of a kind. The kind is used because it
// never changes, and because a task has no ID yet when it is encoded.
func PayloadSubject(kind string) string { return "payload:" + kind }

// ResultSubject returns the codec subject for a task's result.
func ResultSubject(taskID string) string { return "result:" + taskID }

// OutputSubject returns the codec subject for a task's output.
func OutputSubject(taskID string) string { return "output:" + taskID }

// ErrorSubject is the codec subject for the text of an attempt's error. It has no task ID, because an
// import can change that.
const ErrorSubject = "error:attempt"

type asStored struct{}

// AsStored returns a context in which reads bypass Config.Codec and return payloads and results as
// stored. Use it to export or compare stored data. WriteJournal requests on Conn also bypass the
// codec.
func AsStored(ctx context.Context) context.Context { return context.WithValue(ctx, asStored{}, true) }

func isAsStored(ctx context.Context) bool { return ctx.Value(asStored{}) != nil }

// encodePayload encodes the payload of a new task in place.
func encodePayload(ctx context.Context, codec Codec, t *rowlockv1.NewTask) (err error) {
	t.Payload, err = encodeData(ctx, codec, PayloadSubject(t.GetKind()), t.GetPayload())
	if err != nil {
		return err
	}
	return encryptTypes(ctx, codec, t.GetPayload(), t.GetLabels())
}

func encodeData(ctx context.Context, codec Codec, subject string, data []byte) ([]byte, error) {
	if len(data) == 0 {
		return data, nil
	}
	encoded, err := codec.Encode(ctx, subject, data)
	if err != nil {
		return nil, fmt.Errorf("client: encoding %s: %w", subject, err)
	}
	return encoded, nil
}

// decodeData decodes data. On an error, it returns data unchanged.
func decodeData(ctx context.Context, codec Codec, subject string, data []byte) ([]byte, error) {
	if len(data) == 0 {
		return data, nil
	}
	plain, err := codec.Decode(ctx, subject, data)
	if err != nil {
		return data, err
	}
	return plain, nil
}

// task converts a task from the API and decodes its payload, result, errors and steps.
func (c *Client) task(ctx context.Context, p *rowlockv1.Task) *TaskInfo {
	t := convert[TaskInfo](p)
	t.Steps = c.decodeSteps(ctx, p.GetJournal())
	if isAsStored(ctx) {
		return t
	}
	t.Payload, t.PayloadErr = decodeData(ctx, c.config.Codec, subjectOf(p), t.Payload)
	t.Result, t.ResultErr = decodeData(ctx, c.config.Codec, ResultSubject(t.ID), t.Result)
	for i, e := range p.GetErrors() {
		t.Errors[i].decodeDetail(ctx, c.config.Codec, e.GetDetail())
	}
	return t
}

// isEncoded reports whether data was encoded by the codec or by any keyring.
func isEncoded(ctx context.Context, codec Codec, subject string, data []byte) (bool, error) {
	if keyring.KeyID(data) != "" {
		return true, nil
	}
	plain, err := codec.Decode(ctx, subject, data)
	return string(plain) != string(data), err
}
