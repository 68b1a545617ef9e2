package integrations

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestReaderWithoutTheKeyCannotDecodeThePayload(t *testing.T) {
	addr := fixture.Server(t).Addr
	t.Chdir(t.TempDir())
	fixture.Check(t, os.WriteFile("payload.keys", keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}), 0o600))

	// #region keys
	keys, err := keyring.Open("payload.keys")
	if err != nil {
		panic(err)
	}
	c, err := client.New(client.Config{Addrs: []string{addr}, Codec: keys})
	// #endregion

	fixture.Check(t, err)
	defer c.Close()
	receipt, err := c.Enqueue(t.Context(), client.Raw("welcome", []byte(`"Ada"`)))
	fixture.Check(t, err)
	stranger, err := client.New(client.Config{Addrs: []string{addr}})
	fixture.Check(t, err)
	defer stranger.Close()
	task, err := stranger.Get(t.Context(), receipt.ID)
	fixture.Check(t, err)
	err = task.DecodeArgs(new(string))
	if _, ok := errors.AsType[*keyring.MissingKeyError](err); !ok {
		t.Errorf("got %v, want a MissingKeyError", err)
	}
}
