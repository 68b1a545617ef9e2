package client

import (
	"context"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// signal encodes the payloads of a signal and of the task that it may start.
func (c *codecConn) signal(ctx context.Context, r *rowlockv1.SignalTaskRequest) error {
	plain, err := plainBytes("payload", r.GetPayload(), r.GetPayloadJson())
	if err != nil {
		return err
	}
	r.PayloadJson = nil
	subject := EntrySubject(&rowlockv1.JournalEntry{Kind: rowlockv1.JournalEntry_signal, Name: r.GetName()})
	if r.Payload, err = encodeData(ctx, c.codec, subject, plain); err != nil {
		return err
	}
	return c.encodeNewTasks(ctx, r.GetStart())
}

// stepResult encodes a supplied result as a worker encodes the step's own.
func (c *codecConn) stepResult(ctx context.Context, r *rowlockv1.CompleteStepRequest) error {
	plain, err := plainBytes("result", r.GetResult(), r.GetResultJson())
	if err != nil {
		return err
	}
	r.ResultJson = nil
	r.Result, err = encodeData(ctx, c.codec, EntrySubject(&rowlockv1.JournalEntry{Kind: rowlockv1.JournalEntry_step, Name: r.GetName()}), plain)
	return err
}

// journalWrites encodes values, their types, error details and the payloads of children.
func (c *codecConn) journalWrites(ctx context.Context, writes []*rowlockv1.JournalWrite) error {
	for _, w := range writes {
		plain, err := plainBytes("value", w.GetValue(), w.GetValueJson())
		if err != nil {
			return err
		}
		w.ValueJson = nil
		subject := EntrySubject(&rowlockv1.JournalEntry{Kind: w.GetKind(), Name: w.GetName()})
		if w.Value, err = encodeData(ctx, c.codec, subject, plain); err != nil {
			return err
		}
		if w.ValueTypes, err = encodeData(ctx, c.codec, subject, w.GetValueTypes()); err != nil {
			return err
		}
		if w.ErrorDetail, err = encodeData(ctx, c.codec, subject, w.GetErrorDetail()); err != nil {
			return err
		}
		if err := c.encodeNewTasks(ctx, w.GetChild()); err != nil {
			return err
		}
	}
	return nil
}

// streamWrites encodes each chunk like task output.
func (c *codecConn) streamWrites(ctx context.Context, writes []*rowlockv1.StreamWrite) (err error) {
	for _, w := range writes {
		for i, chunk := range w.GetChunks() {
			if w.Chunks[i], err = encodeData(ctx, c.codec, OutputSubject(w.GetTaskId()), chunk); err != nil {
				return err
			}
		}
	}
	return nil
}

// entries decodes the values, types and error details of journal entries.
func (c *codecConn) entries(ctx context.Context, entries ...*rowlockv1.JournalEntry) {
	for _, e := range entries {
		if usesCodec(e) {
			e.Value, _ = decodeData(ctx, c.codec, EntrySubject(e), e.GetValue())
			e.ValueTypes, _ = decodeData(ctx, c.codec, EntrySubject(e), e.GetValueTypes())
			e.ErrorDetail, _ = decodeData(ctx, c.codec, EntrySubject(e), e.GetErrorDetail())
		}
	}
}

// usesCodec reports whether an entry has data that passes through the codec. The servers write the
// value of a race, so it does not.
func usesCodec(e *rowlockv1.JournalEntry) bool {
	return len(e.GetValue())+len(e.GetErrorDetail()) > 0 && e.GetKind() != rowlockv1.JournalEntry_race
}
