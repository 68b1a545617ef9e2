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
