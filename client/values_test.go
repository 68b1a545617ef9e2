package client_test

import (
	"encoding/json"
	"errors"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
)

type untyped struct{ Value any }

func (untyped) Kind() string { return "untyped" }

func TestReadersKeepLargeIntegersExact(t *testing.T) {
	want := untyped{int64(1234567890123456789)}
	data := []byte(`{"Value":1234567890123456789}`)
	info := &client.TaskInfo{Payload: data, Result: data}
	for name, decode := range map[string]func(any) error{
		"payload": info.DecodeArgs,
		"result":  info.DecodeResult,
		"step":    client.Step{Value: data}.Decode,
	} {
		var got untyped
		if err := decode(&got); err != nil || got != want {
			t.Errorf("%s: got %#v and the error %v", name, got, err)
		}
	}

	memory := clienttest.NewMemory(t)
	if _, err := memory.Client().Enqueue(t.Context(), want); err != nil {
		t.Fatal(err)
	}
	if got := clienttest.RequireEnqueued[untyped](t, memory).Args; got != want {
		t.Errorf("the test double has %#v", got)
	}
}

func TestOutboxRowsHideLargeFloatsFromTheDatabase(t *testing.T) {
	for value, want := range map[any]bool{1e300: true, float64(1 << 62): true, 1e18: false, "joe+1@example.com": false} {
		row, err := json.Marshal(client.NewTask{Args: untyped{value}})
		if got := strings.Contains(string(row), "payload_base64"); err != nil || got != want {
			t.Errorf("%v: got %s and the error %v", value, row, err)
		}
	}
}

type refund struct{ order int }

func (refund) Kind() string { return "refund" }

func TestArgumentsThatWouldArriveEmptyAreRefused(t *testing.T) {
	type cents struct{ amount int }
	type OnlyEmbedded struct{ *cents }
	type Optional struct {
		Days int `json:",omitempty"`
		db   *int
	}
	type Embedding struct {
		cents
		Empty struct{}
	}
	type Excluded struct {
		queue string `json:"-"`
	}
	c := clienttest.NewMemory(t).Client()

	for _, args := range []client.Args{
		refund{42},
		&refund{42},
		untyped{cents{1}},
		untyped{[]any{map[string]*cents{"a": {1}}}},
		untyped{OnlyEmbedded{&cents{1}}},
		untyped{errors.New("declined")},
		untyped{*big.NewInt(1)}, // only the pointer has MarshalJSON
	} {
		if _, err := c.Enqueue(t.Context(), args); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("%#v: got the error %v, want ErrInvalid", args, err)
		}
	}
	for _, value := range []any{
		cents{},
		map[string]struct{}{"a": {}},
		Optional{db: new(1)},
		Embedding{cents: cents{1}},
		Excluded{"mail"},
		[]any{"{}", time.Now(), big.NewInt(1), netip.IPv6Loopback()},
	} {
		if _, err := c.Enqueue(t.Context(), untyped{value}); err != nil {
			t.Errorf("%#v: %v", value, err)
		}
	}
}
