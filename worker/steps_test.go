package worker

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client/keyring"
)

func TestJournalValueWithoutKeyBacksOff(t *testing.T) {
	keys, err := keyring.Parse(keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}))
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := keys.Encode(t.Context(), "step:a", []byte("1"))
	if err != nil {
		t.Fatal(err)
	}
	var progress string
	task := &RawTask{EnqueuedAt: time.Now().Add(-time.Hour), sink: progressFunc(func(_ int, message string) { progress = message })}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that Decode does not wait before it returns
	_, err = (&journalCodec{&coder{Codec: &keyring.Keyring{}}, task}).Decode(ctx, "step:a", sealed)
	if snooze, ok := errors.AsType[*snoozeError](err); !ok || snooze.delay != maxKeyWait || progress == "" {
		t.Errorf("got %v with progress %q, want a snooze of %v that names the key", err, progress, maxKeyWait)
	}
}
