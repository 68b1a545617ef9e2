//go:build sdks

package steprules

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// session is the operator of a generated handler.
type session struct {
	*run
	plan
	sent int
	last reply
}

func playSeed(t *testing.T, rt *runtime, seed uint64) error {
	p := generate(seed)
	if rt.simulated {
		p.Faults = slices.DeleteFunc(p.Faults, incident.kills)
	}
	s := &session{run: rt.prepare(t, "generated", p.Handler, settings{}), plan: p}
	err := s.verdict(p.Handler, s.await(t.Context(), true, func() (bool, error) { return s.attend(t.Context()) }))
	if err == nil {
		return nil
	}
	again := fmt.Sprintf(`make step-rules-test STEP_RULES_FLAGS='-run Rules/^%s$$/seed -seed %d -seeds 1'`, rt.name, seed)
	return fmt.Errorf("%w\ntask: %+v\nplan: %s\nto repeat: %s", err, s.last, must(json.Marshal(p))(t), again)
}

// attend does what is due, and reports whether the run is over.
func (s *session) attend(ctx context.Context) (over bool, err error) {
	if s.last, err = s.do(ctx, action{Do: "status"}); err != nil {
		return false, err
	}
	if s.last.hasEnded() {
		return s.repair(ctx)
	}
	for lines := strings.Count(s.ledger.text(), "\n"); err == nil && len(s.Faults) > 0 && s.Faults[0].Lines <= lines; s.Faults = s.Faults[1:] {
		err = s.inject(ctx, s.Faults[0].action)
	}
	for _, mailbox := range s.last.WaitingFor {
		if err == nil && strings.Contains(mailbox, "box") {
			err = s.inject(ctx, action{Do: "send", Name: mailbox})
		}
	}
	return false, err
}

func (s *session) inject(ctx context.Context, a action) error {
	if a.Child != "" { // a retry of a finished task would be a new task
		if child, err := s.do(ctx, action{Do: "status", Child: a.Child}); err != nil || child.State != "dead_letter" {
			return err
		}
	}
	if a.Do == "send" {
		s.sent++
		a.Payload = fmt.Sprintf("m%d", s.sent)
	}
	_, err := s.perform(ctx, a)
	if err == nil && a.Do == "send" && s.sent%3 == 0 { // as a sender does that has not seen the response
		_, err = s.perform(ctx, a)
	}
	return err
}

// repair notes how the task has ended, and repairs a dead letter.
func (s *session) repair(ctx context.Context) (over bool, err error) {
	if err := s.ledger.add(operator, "ended", s.last.State); err != nil || s.last.State != "dead_letter" || len(s.Repairs) == 0 {
		return true, err
	}
	a, steps := action{Do: s.Repairs[0]}, places(s.Handler)
	s.Repairs = s.Repairs[1:]
	for _, e := range parse(s.ledger.text()) {
		if p := steps[e.label]; e.kind == "threw" && e.value != other && p != nil && p.Op == "step" && p.child == nil && a.Do != "retry" {
			a.Name = e.label
		}
	}
	if a.Name != "" {
		if got, err := s.perform(ctx, a); err != nil || got.Result != "refused" { // a failure that ended the attempt has no entry
			return false, err
		}
		if err := s.ledger.add(operator, "refused"); err != nil {
			return false, err
		}
	}
	_, err = s.perform(ctx, action{Do: "retry"})
	return false, err
}
