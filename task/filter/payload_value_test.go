package filter

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// FuzzPayload checks that conditions on a payload's bytes agree with CEL on the decoded payload.
func FuzzPayload(f *testing.F) {
	for _, payload := range payloads {
		f.Add([]byte(payload), "user", "tier")
	}
	f.Fuzz(func(t *testing.T, payload []byte, a, b string) {
		x := &task.Task{Payload: payload}
		first, _ := json.Marshal(a)
		second, _ := json.Marshal(b)
		for _, form := range []string{`payload[%s] == %s`, `payload[%s] != %s`, `payload[%s] < %s`, `payload[%s][%s] > 1`, `payload[%s][%s] != null`, `payload[%s].contains(%s)`, `%[2]s == payload`, `has(payload.user) || payload[%[1]s] in [%[2]s]`} {
			text := fmt.Sprintf(form, first, second)
			f, err := Compile(text)
			if err != nil {
				return // JSON has escapes that CEL lacks
			}
			judge := f.At(now, t.Context().Err)
			judge.reset(x)
			want, err := judge.evaluate()
			if err != nil {
				continue // too expensive for CEL
			}
			if got, err := judge.Match(x); err != nil || got != want {
				t.Errorf("%s of %q: %t, %v, want %t", text, payload, got, err, want)
			}
		}
	})
}

// BenchmarkPayload measures a comparison with a number in a payload.
func BenchmarkPayload(b *testing.B) {
	for _, text := range []string{`payload.amount > 12`, `payload.amount * 1.0 > 12.0`} {
		b.Run(text, func(b *testing.B) {
			f, err := Compile(text)
			if err != nil {
				b.Fatal(err)
			}
			judge, x := f.At(now, b.Context().Err), dead()
			b.ReportAllocs()
			for b.Loop() {
				if match, err := judge.Match(x); err != nil || !match {
					b.Fatal(match, err)
				}
			}
		})
	}
}
