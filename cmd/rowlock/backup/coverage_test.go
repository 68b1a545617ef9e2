package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/store/logarchive"
)

func TestRecoveryWindowAcrossTimeRewind(t *testing.T) {
	for rewound, want := range map[uint64]string{0: "any point in the last", 7: "set back at entry 7"} {
		var out strings.Builder
		printRecoveryWindows(&cli.Program{Stdout: &out}, []logarchive.Span{{
			From: logarchive.Point{Index: 1, Time: time.Unix(100, 0)}, To: logarchive.Point{Index: 9, Time: time.Unix(200, 0)}, Rewound: rewound,
		}})
		if got := out.String(); !strings.Contains(got, want) || strings.Count(got, "can be restored") != 1 {
			t.Errorf("got %q, want one sentence with %q", got, want)
		}
	}
}

func TestRecoveryWindowNamesSuspensions(t *testing.T) {
	at := func(hour int) logarchive.Point {
		return logarchive.Point{Time: time.Date(2030, 1, 31, hour, 0, 0, 0, time.UTC)}
	}
	var out strings.Builder
	printRecoveryWindows(&cli.Program{Stdout: &out}, []logarchive.Span{
		{Timeline: "0", From: at(1), To: at(2)},
		{Timeline: "0", From: at(3), To: at(10), Missing: 5}, // The window starts here, so the gap before this span is outside it.
		{Timeline: "1", From: at(11), To: at(12)},
	})
	want := ": 2030-01-31T03:00:00Z to 2030-01-31T12:00:00Z\n" +
		"except between 2030-01-31T10:00:00Z and 2030-01-31T11:00:00Z, when it was restored and suspended\n"
	if got := out.String(); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end with %q", got, want)
	}
}
