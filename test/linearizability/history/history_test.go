package history

import (
	"strings"
	"testing"
	"time"
)

// at returns o with the given call and response times, in seconds.
func at(o Operation, call, answer float64) Operation {
	o.Call, o.Return = time.Duration(call*float64(time.Second)), time.Duration(answer*float64(time.Second))
	if o.Answer == Unknown {
		o.Return = 0
	}
	return o
}

func enqueued() Operation { return Operation{Action: Enqueue, Answer: Done} }
func leased(token uint64) Operation {
	return Operation{Action: Lease, Answer: Done, Token: token}
}
func seen(s State, token uint64) Operation {
	return Operation{Action: Read, Answer: Done, State: s, Token: token}
}
func ended(a Action, token uint64, how Answer) Operation {
	return Operation{Action: a, Answer: how, Token: token}
}

// failed returns a failure after which the task waits for a retry.
func failed(token uint64, how Answer) Operation {
	return Operation{Action: Fail, Answer: how, Token: token, State: Waiting}
}

// TestViolations checks that histories that are not linearizable are rejected.
func TestViolations(t *testing.T) {
	missing := Operation{Action: Read, Answer: Missing}
	for name, list := range map[string][]Operation{
		"a lost task":                           {at(enqueued(), 0, 1), at(missing, 2, 3)},
		"a task that comes and goes":            {at(enqueued(), 0, 9), at(seen(Waiting, 0), 1, 2), at(missing, 3, 4)},
		"a lost completion":                     {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(ended(Complete, 5, Done), 4, 5), at(leased(6), 6, 7)},
		"a stale read":                          {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(ended(Complete, 5, Done), 4, 5), at(seen(Running, 5), 6, 7)},
		"a read of what isn't there yet":        {at(enqueued(), 0, 1), at(seen(Running, 5), 1.5, 2), at(leased(5), 3, 4)},
		"two live leases":                       {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(leased(6), 4, 5)},
		"a token that falls":                    {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(failed(5, Done), 4, 5), at(leased(4), 6, 7)},
		"done under a stale token":              {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(failed(5, Done), 4, 5), at(leased(6), 6, 7), at(ended(Complete, 5, Done), 8, 9)},
		"two outcomes under one token":          {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(ended(Complete, 5, Done), 4, 5), at(ended(Release, 5, Done), 6, 7)},
		"a repeated completion that is refused": {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(ended(Complete, 5, Done), 4, 5), at(ended(Complete, 5, Refused), 6, 7)},
		"the holder refused":                    {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(ended(Complete, 5, Refused), 4, 5)},
		"a lease that nobody was given":         {at(enqueued(), 0, 1), at(seen(Running, 5), 2, 3)},
		"back after its deletion":               {at(enqueued(), 0, 1), at(Operation{Action: Delete, Answer: Done}, 2, 3), at(leased(5), 4, 5)},
		"a cancelled task that runs":            {at(enqueued(), 0, 1), at(Operation{Action: Cancel, Answer: Done}, 2, 3), at(leased(5), 4, 5)},
	} {
		t.Run(name, func(t *testing.T) {
			if r := check(list); len(r.Violations) != 1 || !strings.Contains(r.Err().Error(), "no order of these calls") {
				t.Errorf("not found: %+v", r)
			}
		})
	}
}

// TestUnknownOutcomes checks that a call without a response may take effect at any later time, or never.
func TestUnknownOutcomes(t *testing.T) {
	unknown := func(a Action, token uint64) Operation { return Operation{Action: a, Token: token} }
	for name, list := range map[string][]Operation{
		"an enqueue that was executed":       {at(unknown(Enqueue, 0), 0, 0), at(seen(Waiting, 0), 1, 2)},
		"an enqueue that was executed later": {at(unknown(Enqueue, 0), 0, 0), at(Operation{Action: Read, Answer: Missing}, 1, 2), at(leased(5), 3, 4)},
		"a completion that never came":       {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(unknown(Complete, 5), 4, 0), at(seen(Running, 5), 6, 7)},
		"a completion that came late": {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(unknown(Complete, 5), 4, 0), at(seen(Running, 5), 6, 7),
			at(seen(Completed, 5), 8, 9)},
		"a repeated completion":   {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(unknown(Complete, 5), 4, 0), at(ended(Complete, 5, Done), 6, 7)},
		"a deletion in between":   {at(enqueued(), 0, 1), at(unknown(Delete, 0), 2, 0), at(seen(Waiting, 0), 3, 4), at(Operation{Action: Read, Answer: Missing}, 5, 6)},
		"calls at the same time":  {at(enqueued(), 0, 4), at(leased(5), 1, 6), at(seen(Completed, 5), 2, 7), at(ended(Complete, 5, Done), 3, 8)},
		"cancelled while it runs": {at(enqueued(), 0, 1), at(leased(5), 2, 3), at(Operation{Action: Cancel, Answer: Done}, 4, 5), at(ended(Complete, 5, Refused), 6, 7)},
	} {
		t.Run(name, func(t *testing.T) {
			if r := check(list); r.Err() != nil || r.Operations != len(list) {
				t.Errorf("%d of %d operations: %v", r.Operations, len(list), r.Err())
			}
		})
	}
}

func check(list []Operation) Result {
	h := New()
	for i, o := range list {
		if o.Action == Lease && o.Answer == Done {
			h.Leased(uint64(i), "T", o)
		} else {
			h.Add("T", o)
		}
	}
	return h.Check()
}

// TestLostLeaseResponse checks that a Lease call without a response may hold any task until the cluster reclaims it.
func TestLostLeaseResponse(t *testing.T) {
	h := New()
	h.Lost(2 * time.Second)
	for _, o := range []Operation{
		at(enqueued(), 0, 1), at(seen(Running, 7), 3, 4), at(Operation{Action: Delete, Answer: Refused}, 4, 5), at(seen(Waiting, 0), 6, 7),
	} {
		h.Add("T", o)
	}
	h.Leased(1, "T", at(leased(8), 8, 9))
	if err := errOf(h); err != nil {
		t.Error(err)
	}
	h.Add("T", at(seen(Running, 7), 10, 11))
	if errOf(h) == nil {
		t.Error("a lease that is over comes back")
	}
}

func errOf(h *History) error {
	r := h.Check()
	return r.Err()
}

// TestSessionEndReleasesLeases checks that the end of a session releases its own leases and no others.
func TestSessionEndReleasesLeases(t *testing.T) {
	h := New()
	h.Add("T", at(enqueued(), 0, 1))
	h.Leased(1, "T", at(leased(5), 2, 3))
	h.Leased(2, "T", at(leased(6), 8, 9))
	h.Ended(2, at(Operation{Action: End, Answer: Done}, 4, 5))
	if errOf(h) == nil {
		t.Error("the end of another session gives a task back")
	}
	h.Ended(1, Operation{Action: End, Call: 6 * time.Second})
	if err := errOf(h); err != nil {
		t.Error(err)
	}
}

// TestExpiredLease checks outcomes under a session that may expire from 5 s on, and is known to have expired at 8 s.
func TestExpiredLease(t *testing.T) {
	for outcome, ok := range map[Operation]bool{
		at(ended(Complete, 5, Refused), 3, 4):  false,
		at(ended(Complete, 5, Refused), 6, 7):  true,
		at(ended(Complete, 5, Done), 6, 9):     true,
		at(ended(Complete, 5, Refused), 9, 10): true,
		at(ended(Complete, 5, Done), 9, 10):    false,
		at(failed(5, Done), 9, 10):             false,
	} {
		h := New()
		h.Leased(1, "T", at(leased(5), 1, 2))
		h.Ended(1, at(Operation{Action: End}, 5, 0))
		h.Ended(1, at(Operation{Action: End, Answer: Done}, 8, 8))
		h.Add("T", outcome)
		if err := errOf(h); (err == nil) != ok {
			t.Errorf("%s: got %v", outcome, err)
		}
	}
}

// TestDuplicateTasksAndTokens checks that one call may create only one task, and that a token may be issued only once.
func TestDuplicateTasksAndTokens(t *testing.T) {
	h := New()
	h.Made("call", "A")
	h.Made("call", "A")
	if err := errOf(h); err != nil {
		t.Error(err)
	}
	h.Made("call", "B")
	h.Leased(1, "A", at(leased(5), 0, 1))
	h.Leased(1, "B", at(leased(5), 0, 1))
	if r := h.Check(); len(r.Violations) != 2 {
		t.Errorf("%v", r.Violations)
	}
}

func TestCorrections(t *testing.T) {
	revised := func(o Operation) Operation {
		o.Revision = 1
		return o
	}
	edit := func(how Answer) Operation { return revised(Operation{Action: Edit, Answer: how}) }
	correct := revised(Operation{Action: Correct, Answer: Done})
	died := Operation{Action: Fail, Answer: Done, Token: 5, State: Dead}
	for name, c := range map[string]struct {
		valid bool
		steps []Operation
	}{
		"an edit outlasts an attempt":    {true, []Operation{edit(Done), revised(leased(5)), failed(5, Done), revised(seen(Waiting, 0))}},
		"a corrected dead letter runs":   {true, []Operation{leased(5), died, correct, revised(leased(6))}},
		"an unanswered edit comes late":  {true, []Operation{edit(Unknown), seen(Waiting, 0), revised(leased(5))}},
		"a running task refuses an edit": {true, []Operation{leased(5), edit(Refused)}},
		"the old payload runs":           {false, []Operation{edit(Done), leased(5)}},
		"the old payload comes back":     {false, []Operation{edit(Unknown), revised(seen(Waiting, 0)), seen(Waiting, 0)}},
		"a running task is edited":       {false, []Operation{leased(5), edit(Done)}},
		"a waiting task refuses an edit": {false, []Operation{edit(Refused)}},
		"an edited dead letter runs":     {false, []Operation{leased(5), died, edit(Done), revised(leased(6))}},
		"a correction cancels the task":  {false, []Operation{correct, revised(seen(Cancelled, 0))}},
	} {
		list := []Operation{at(enqueued(), 0, 1)}
		for i, o := range c.steps {
			list = append(list, at(o, float64(2*i+2), float64(2*i+3)))
		}
		if r := check(list); (r.Err() == nil) != c.valid {
			t.Errorf("%s: want valid = %v, got %v", name, c.valid, r.Err())
		}
	}
}
