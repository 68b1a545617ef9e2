package client

import (
	"time"

	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// rules are what package view needs to convert between the API's messages and this package's structs.
var rules = view.NewRules(
	view.Convert(timeOf), view.Convert(stampOf), view.Convert(seconds), view.Convert(time.Duration.Seconds),
	view.Convert(bounded), view.Convert(stateOf), view.Convert(holdTargetOf),
	view.Convert(fairnessOf), view.Convert(Fairness.proto),
	view.Convert(breakerModeOf), view.Convert(BreakerMode.proto),
	view.Convert(func(s *rowlockv1.Status) error { return fromPart(s, "") }),
	view.Convert(eachValue(bounded)), view.Convert(eachValue(func(n uint32) int { return int(n) })),

	view.Complete((*BatchCallback).complete), view.Complete((*Canary).complete), view.Complete((*DeadLetterGroup).complete),
	view.Complete((*Imported).complete), view.Complete((*OperationCount).complete), view.Complete((*QueueInfo).complete),
	view.Complete((*ScheduleInfo).complete), view.Complete((*Selection).complete), view.Complete((*TaskInfo).complete),
	view.Complete((*TaskError).complete), view.Complete((*WorkerInfo).complete),
)

// convert converts a message to a struct of this package, or the reverse. The result is never nil.
func convert[To, From any](from *From) *To {
	to := new(To)
	view.Copy(rules, to, from)
	return to
}

// one converts the result of a request, unless it failed.
func one[V, M any](m *M, err error) (*V, error) {
	if err != nil {
		return nil, err
	}
	return convert[V](m), nil
}

// all converts the list that a request returned, unless it failed.
func all[V, M any](list []*M, err error) ([]*V, error) {
	if err != nil {
		return nil, err
	}
	out := []*V{}
	view.Copy(rules, &out, list)
	return out, nil
}

// onePage is like all, and passes on the next cursor.
func onePage[V, M any](list []*M, next string, err error) ([]*V, string, error) {
	out, err := all[V](list, err)
	return out, next, err
}

// eachValue extends a conversion to the values of a map. An empty map becomes nil.
func eachValue[To, From any](f func(From) To) func(map[string]From) map[string]To {
	return func(from map[string]From) (to map[string]To) {
		if len(from) > 0 {
			to = make(map[string]To, len(from))
		}
		for key, value := range from {
			to[key] = f(value)
		}
		return to
	}
}
