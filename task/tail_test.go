package task

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// extended is an Enqueue with two more fields. An Enqueue ends with two untagged optional fields, which a tail must not be mistaken for.
type extended struct {
	Enqueue
	number uint64
	text   string
}

func (c *extended) appendTags(b []byte) []byte {
	if c.number != 0 {
		b = wire.AppendUint(append(b, 1), c.number)
	}
	if c.text != "" {
		b = wire.AppendBytes(append(b, 2), c.text)
	}
	return b
}

func (c *extended) readTag(tag byte, r *reader) {
	switch tag {
	case 1:
		c.number = r.Uint()
	case 2:
		c.text = r.Text()
	default:
		r.Fail()
	}
}

func TestTailRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	number := func() uint64 { return random.Uint64() >> random.IntN(64) * random.Uint64N(2) }
	text := func() string {
		return string(bytes.Repeat([]byte{byte(random.IntN(3))}, random.IntN(2)*random.IntN(300)))
	}
	next := AppendCommand(nil, &Tick{})
	for range 1000 {
		want := extended{Enqueue{Sequence: number(), Tasks: []NewTask{}, Owner: text(), Digest: number()}, number(), text()}
		encoded := AppendCommand([]byte("header"), &want)[len("header"):]
		e, rest := splitCommand(append(encoded, next...))
		var got extended
		if err := e.decode(&got, &reader{}); err != nil || e.op != opEnqueue || !reflect.DeepEqual(got, want) || !bytes.Equal(rest, next) {
			t.Fatalf("%+v was decoded as opcode %d, %+v, before %x: %v", want, e.op, got, rest, err)
		}
		isPlain := want.number == 0 && want.text == ""
		if bytes.Equal(encoded, AppendCommand(nil, &want.Enqueue)) != isPlain {
			t.Fatalf("%+v: the encoding must be the released one if and only if no new field is set", want)
		}
		if err := CheckCommands(encoded); (err == nil) != isPlain {
			t.Fatalf("%+v: a decoder without the new fields returned %v", want, err)
		}
	}
}

func withTail(command []byte, tail ...byte) []byte {
	return endFrame(append(append(beginFrame(nil, opTail), command...), tail...), 0)
}

func TestMalformedTailIsRefused(t *testing.T) {
	plain := AppendCommand(nil, &Enqueue{})
	for name, encoded := range map[string][]byte{
		"empty tail":       withTail(plain),
		"unknown tag":      withTail(plain, 3, 1),
		"missing value":    withTail(plain, 1),
		"missing command":  withTail(nil, 1, 1),
		"two tails":        withTail(withTail(plain, 1, 1), 1, 1),
		"truncated":        withTail(plain, 1, 1)[:len(plain)],
		"truncated inside": withTail(plain[:len(plain)-3], 1, 1),
	} {
		if e, _ := splitCommand(encoded); newCommand(e.op) != nil && e.decode(&extended{}, &reader{}) == nil {
			t.Errorf("%s: %x was accepted", name, encoded)
		}
	}
}

func TestTailOfWriteJournal(t *testing.T) {
	c := &WriteJournal{Writes: make([]JournalWrite, 2)}
	plain := AppendCommand(nil, c)
	c.Writes[1].DelayRequested = true
	if got, want := AppendCommand(nil, c), withTail(plain, 1, 1); !bytes.Equal(got, want) || plain[0] != byte(opWriteJournal) {
		t.Errorf("got %x, want %x", got, want)
	}
	for name, tail := range map[string][]byte{"unknown tag": {2, 0}, "missing index": {1}, "index out of range": {1, 2}} {
		if CheckCommands(withTail(plain, tail...)) == nil {
			t.Errorf("%s: %x was accepted", name, tail)
		}
	}
}
