package taskfile

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestDigestDependsOnlyOnTheTasks(t *testing.T) {
	const a, b = `{"kind":"a","payload":{"n":1,"s":"x y"},"labels":{"k":"1","l":"2"}}`, `{"payload":2}`
	const released uint64 = 12771387447744138842 // a later version must be able to resume the load of this one
	for text, same := range map[string]bool{
		a + "\n" + b + "\n":           true,
		"\ufeff" + a + "\r\n\r\n" + b: true,
		"{\r\n" + `"labels": {"l":"2","k":"1"}, "kind": "a", "payload": {` + "\r\n" + `"n": 1, "s": "x y"}}` + "\r\n" + b: true,
		b + "\n" + a:          false,
		a:                     false,
		a + "\n" + b + "\n{}": false,
		strings.Replace(a, "x y", "xy", 1) + "\n" + b: false,
	} {
		for _, defaults := range []*rowlockv1.NewTask{nil, {DelaySeconds: 5}} {
			f, err := Open(t.Context(), "-", strings.NewReader(text), "q")
			if err != nil {
				t.Fatal(err)
			}
			f.Default(defaults)
			if _, err := f.Check(); err != nil {
				t.Fatal(err)
			}
			if got := f.Summaries()[0].Digest; (got == released) != same {
				t.Errorf("%q: got the digest %d; equal to %d: want %t", text, got, released, same)
			}
			f.Close()
		}
	}
}
