package jsonvalue_test

import (
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/base/jsonvalue"
)

const id int64 = 1234567890123456789

func TestOnlyIntegersThatAFloatWouldChangeAreExact(t *testing.T) {
	for text, want := range map[string]any{
		"7":                        7.0,
		"9007199254740992":         float64(1 << 53),
		"9007199254740993":         int64(1<<53 + 1),
		"-9007199254740993":        int64(-1<<53 - 1),
		"1000000000000000000":      1e18,
		"4611686018427387904":      int64(1 << 62), // as a float, it would be written as the next row
		"4611686018427388000":      int64(4611686018427388000),
		"18446744073709551615":     uint64(math.MaxUint64),
		"18446744073709551617":     json.Number("18446744073709551617"),
		"9007199254740993.0":       float64(1 << 53),
		"9007199254740993e0":       float64(1 << 53),
		"0.1234567890123456789":    0.1234567890123456789,
		`"a 1234567890123456789 "`: "a 1234567890123456789 ",
	} {
		for indent := range 17 { // the scan skips bytes
			var got any
			if err := jsonvalue.Unmarshal([]byte(strings.Repeat(" ", indent)+text), &got); err != nil || got != want {
				t.Errorf("%s at offset %d: got %T %v and the error %v, want %T", text, indent, got, got, err, want)
			}
		}
	}
}

type inner struct{ Promoted any }

type custom struct{ Value any }

func (c *custom) UnmarshalJSON([]byte) error {
	c.Value = json.Number("1")
	return nil
}

type order struct {
	inner
	Typed   int64
	Number  json.Number
	Raw     json.RawMessage
	Pointer *any
	Array   [2]any
	Rows    map[int][1]inner
	Next    *order
	Custom  custom
	Ignored any `json:"-"`
}

func TestIntegersAreExactAtAnyDepth(t *testing.T) {
	want := order{
		inner:   inner{id},
		Typed:   id,
		Number:  "5",
		Raw:     json.RawMessage("1234567890123456789"),
		Pointer: new(any(id)),
		Array:   [2]any{1.5, []any{map[string]any{"id": id, "n": 2.0}}},
		Rows:    map[int][1]inner{3: {{id}}},
		Custom:  custom{json.Number("1")},
		Ignored: json.Number("2"),
	}
	next := want
	next.Ignored = nil
	want.Next = &next
	data, err := jsonvalue.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	got := order{Ignored: json.Number("2")}
	if err := jsonvalue.Unmarshal(data, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v and the error %v, want %#v", got, err, want)
	}
}

func TestIntegersAreExactInAnyEmptyInterface(t *testing.T) {
	type named any
	var small int
	var large any
	got := struct {
		Named                   named
		Replaced, Small, Nested any
	}{Replaced: "old", Small: &small, Nested: &large}
	data := `{"Named":1234567890123456789,"Replaced":1234567890123456789,"Small":7,"Nested":1234567890123456789}`
	if err := jsonvalue.Unmarshal([]byte(data), &got); err != nil {
		t.Fatal(err)
	}
	if got.Named != id || got.Replaced != id || small != 7 || large != id {
		t.Errorf("got %#v, with %v and %v behind its pointers", got, small, large)
	}
}

func TestLargeFloatsStayFloats(t *testing.T) {
	for want, value := range map[string]any{
		`[4.611686018427388e+18,"\" 4611686018427388000"]`: []any{float64(1 << 62), `" 4611686018427388000`},
		`-1.2345679e+20`:                            float32(-1.2345679e20),
		`1000000000000000000`:                       1e18,
		`[4611686018427388000,4611686018427388000]`: []any{float64(1 << 62), int64(4611686018427388000)},
	} {
		if got, err := jsonvalue.Marshal(value); err != nil || string(got) != want {
			t.Errorf("got %s and the error %v, want %s", got, err, want)
		}
	}
}

type node struct{ Parent *node }

func TestACycleThatJSONIgnoresEnds(t *testing.T) {
	root := &node{}
	root.Parent = root
	value := struct {
		*node
		Parent float64
	}{root, 1 << 62}
	if got, err := jsonvalue.Marshal(value); err != nil || string(got) != `{"Parent":4.611686018427388e+18}` {
		t.Errorf("got %s and the error %v", got, err)
	}
}

func TestInvalidInputIsStillRefused(t *testing.T) {
	for _, text := range []string{"[1234567890123456789] 1", "[1234567890123456789,1e999]", `{"a":1234567890123456789}`} {
		if err := jsonvalue.Unmarshal([]byte(text), new([]any)); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
	for _, target := range []any{nil, []any{}, (*any)(nil)} {
		if err := jsonvalue.Unmarshal([]byte("[1234567890123456789]"), target); err == nil {
			t.Errorf("the target %#v was accepted", target)
		}
	}
}

func BenchmarkRoundTrip(b *testing.B) {
	type email struct {
		User int64
		To   string
		At   time.Time
		Data map[string]any
	}
	value := email{User: 42, To: "ada@example.com", At: time.Unix(1e9, 0).UTC(), Data: map[string]any{"total": 9.99, "items": 3}}
	for b.Loop() {
		data, err := jsonvalue.Marshal(value)
		if err == nil {
			err = jsonvalue.Unmarshal(data, new(email))
		}
		if err != nil {
			b.Fatal(err)
		}
	}
}
