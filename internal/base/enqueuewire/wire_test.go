package enqueuewire

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestFramesRoundTrip(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	r := rand.New(random)
	for range 200 {
		var stream []byte
		var kinds []Kind
		var bodies [][]byte
		for range 1 + r.IntN(8) {
			kind, body := Kind(1+r.IntN(int(Closing))), make([]byte, r.IntN(1<<r.IntN(14)))
			random.Read(body)
			if r.IntN(2) == 0 {
				stream = AppendText(stream, kind, string(body))
			} else {
				m := &rowlockv1.NewTask{Payload: body}
				body, _ = proto.Marshal(m)
				stream, _ = AppendMessage(stream, kind, m)
			}
			kinds, bodies = append(kinds, kind), append(bodies, body)
		}
		cut := r.IntN(2) == 0
		if cut {
			stream = stream[:len(stream)-1-r.IntN(headerSize+len(bodies[len(bodies)-1]))]
		}
		in := bufio.NewReader(iotest.HalfReader(bytes.NewReader(stream)))
		for i, want := range bodies {
			kind, body, err := ReadFrame(in, len(want))
			if cut && i == len(bodies)-1 {
				if err == nil {
					t.Fatal("a truncated frame was accepted")
				}
			} else if err != nil || kind != kinds[i] || !bytes.Equal(body, want) {
				t.Fatalf("got kind %d with %d bytes, want %d with %d: %v", kind, len(body), kinds[i], len(want), err)
			}
		}
	}
}

func TestFrameLimit(t *testing.T) {
	for _, frame := range []string{string(AppendText(nil, Open, "abcd")), "\x01\xff\xff\xff\xff"} {
		if _, _, err := ReadFrame(bufio.NewReader(strings.NewReader(frame)), 3); err == nil || errors.Is(err, io.EOF) {
			t.Errorf("%q: %v", frame, err)
		}
	}
}

// Servers and proxies without support must see an ordinary HTTP/2 client.
func TestHelloIsValidHTTP2(t *testing.T) {
	rest, ok := strings.CutPrefix(Hello, http2.ClientPreface)
	in := strings.NewReader(rest)
	frame, err := http2.NewFramer(nil, in).ReadFrame()
	settings, _ := frame.(*http2.SettingsFrame)
	if !ok || settings == nil || in.Len() > 0 || settings.NumSettings() != 1 || settings.Setting(0).ID < 0xf000 {
		t.Fatalf("%v, %v", frame, err)
	}
}

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		input, read    string
		matches, fails bool
	}{
		{"abc", "abc", true, false},
		{"abcd", "abc", true, false},
		{"axc", "ax", false, false},
		{"ab", "ab", false, true},
		{"", "", false, true},
	} {
		read, matches, err := Match(iotest.OneByteReader(strings.NewReader(c.input)), "abc")
		if string(read) != c.read || matches != c.matches || (err != nil) != c.fails {
			t.Errorf("%q: read %q, %v, %v", c.input, read, matches, err)
		}
	}
}
