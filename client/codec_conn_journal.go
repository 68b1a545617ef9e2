package client

import (
	"context"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// signal encodes a signal's payload.
func (c *codecConn) signal(ctx context.Context, r *rowlockv1.SignalTaskRequest) error {
	plain, err := plainBytes("payload", r.GetPayload(), r.GetPayloadJson())
	if err != nil {
		return err
	}
	r.PayloadJson = nil
	subject := EntrySubject(&rowlockv1.JournalEntry{Kind: rowlockv1.JournalEntry_signal, Name: r.GetName()})
	r.Payload, err = encodeData(ctx, c.codec, subject, plain)
	return err
}

// journalWrites encodes values and the payloads of children.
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
		if err := c.newTasks(ctx, w.GetChild()); err != nil {
			return err
		}
	}
	return nil
}

// entries decodes the values of journal entries.
func (c *codecConn) entries(ctx context.Context, entries ...*rowlockv1.JournalEntry) {
	for _, e := range entries {
		if len(e.GetValue()) > 0 {
			e.Value, _ = decodeData(ctx, c.codec, EntrySubject(e), e.GetValue())
		}
	}
}
