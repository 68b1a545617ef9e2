package client

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

type withDefaults struct {
	defaults []Option `json:"-"`
}

func (withDefaults) Kind() string               { return "remind" }
func (w withDefaults) EnqueueOptions() []Option { return w.defaults }

func TestRunTimeOfACallOverridesTheDefault(t *testing.T) {
	at := time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)
	stamp := timestamppb.New(at)
	for name, test := range map[string]struct {
		preset Option
		given  []Option
		delay  float64
		at     *timestamppb.Timestamp
	}{
		"a time over a delay":             {Delay(time.Hour), []Option{RunAt(at)}, 0, stamp},
		"a delay over a time":             {RunAt(at), []Option{Delay(time.Minute)}, 60, nil},
		"a past delay over a time":        {RunAt(at), []Option{Delay(-time.Second)}, 0, nil},
		"a debounce over a time":          {RunAt(at), []Option{Debounce("k", time.Minute, 0)}, 60, nil},
		"another option and a delay":      {Delay(time.Hour), []Option{Priority(1)}, 3600, nil},
		"another option and a time":       {RunAt(at), []Option{Priority(1)}, 0, stamp},
		"both, for the servers to refuse": {Delay(time.Hour), []Option{Delay(time.Hour), RunAt(at)}, 3600, stamp},
	} {
		got, err := build(withDefaults{[]Option{test.preset}}, test.given)
		if err != nil || got.GetDelaySeconds() != test.delay || !proto.Equal(got.GetRunAt(), test.at) {
			t.Errorf("%s: got %v and the error %v, want the delay %v and the time %v", name, got, err, test.delay, test.at)
		}
	}
}
