package page

import (
	"testing"
)

func FuzzCursor(f *testing.F) {
	f.Add("", uint32(0))
	f.Add(Cursor{Kind: LiveTasks, Query: 7, A: 9}.String(), uint32(7))
	f.Add(Cursor{Kind: LiveTasks, A: 1, B: 2, Name: "q"}.String(), uint32(0))
	f.Fuzz(func(t *testing.T, s string, query uint32) {
		c, err := Parse(s, LiveTasks, query)
		if err != nil || s == "" {
			return
		}
		if again, err := Parse(c.String(), LiveTasks, query); err != nil || again != c {
			t.Errorf("%q: %+v, then %+v, %v", s, c, again, err)
		}
	})
}
