//go:build sdks

package steprules

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// scenario is an entry of sdk/conformance/steps/scenarios.json.
type scenario struct {
	settings
	Name     string            `json:"name"`
	Shows    string            `json:"shows"`
	NotOn    map[string]string `json:"not_on"` // the reasons, by runtime or "doubles"
	Idles    bool              `json:"idles"`  // it waits for a long timeout
	Handler  []op              `json:"handler"`
	Operator []action          `json:"operator"`
	State    string            `json:"state"`
	Error    string            `json:"error"`
	Effects  []string          `json:"effects"` // the labels in one string may have any order
	Got      map[string]string `json:"got"`
	Missed   []string          `json:"missed"` // the task's missed steps, unless it is nil
	Apart    map[string]int    `json:"apart"`  // the least milliseconds between the values of two ops now, by their labels
}

func loadScenarios(t *testing.T) (scenarios []scenario) {
	decoder := json.NewDecoder(bytes.NewReader(must(os.ReadFile("../../../sdk/conformance/steps/scenarios.json"))(t)))
	decoder.DisallowUnknownFields()
	must(0, decoder.Decode(&scenarios))(t)
	for _, s := range scenarios {
		for name, reason := range s.NotOn {
			if reason == "" || name != "doubles" && !slices.Contains(runtimeNames, name) {
				t.Fatalf("%s: not_on has %q: %q, want a runtime and a reason", s.Name, name, reason)
			}
		}
	}
	return scenarios
}

func (s scenario) appliesTo(r *runtime) bool {
	return s.NotOn[r.name] == "" && s.NotOn[r.language] == "" && (!r.simulated || s.NotOn["doubles"] == "")
}

func (s scenario) kills() bool { return slices.ContainsFunc(s.Operator, action.kills) }

func (s scenario) play(t *testing.T, rt *runtime) error {
	r := rt.prepare(t, s.Name, s.Handler, s.settings)
	var last reply
	var err error
	for _, a := range append(slices.Clip(s.Operator), action{Do: "until", Name: s.State}) {
		if last, err = r.perform(t.Context(), a); err == nil && last.Result != a.Want {
			err = fmt.Errorf("got the result %q (%s), want %q", last.Result, last.Error, a.Want)
		}
		if err != nil {
			err = fmt.Errorf("%+v: %w", a, err)
			break
		}
	}
	if err == nil {
		err = s.compare(last, parse(r.ledger.text()))
	}
	if err = r.verdict(s.Handler, err); err != nil {
		return fmt.Errorf("%s\n%w", s.Shows, err)
	}
	return nil
}

func (s scenario) compare(last reply, events []event) error {
	if !strings.Contains(last.Error, s.Error) {
		return fmt.Errorf("got the error %q, want one with %q", last.Error, s.Error)
	}
	if s.Missed != nil && !slices.Equal(last.Missed, s.Missed) {
		return fmt.Errorf("got the missed steps %q, want %q", last.Missed, s.Missed)
	}
	var calls, want []string
	got := map[string]string{}
	for _, e := range events {
		switch e.kind {
		case "call":
			calls = append(calls, e.label)
		case "got":
			got[e.label] = e.value
		}
	}
	sorted := slices.Clone(calls)
	for _, group := range s.Effects {
		from := len(want)
		want = append(want, slices.Sorted(strings.FieldsSeq(group))...)
		slices.Sort(sorted[min(from, len(calls)):min(len(want), len(calls))])
	}
	if !slices.Equal(sorted, want) {
		return fmt.Errorf("got the effects %q and the last error %q, want %q", calls, last.Error, s.Effects)
	}
	for label, value := range s.Got {
		if got[label] != value {
			return fmt.Errorf("%s returned %q, want %q", label, got[label], value)
		}
	}
	for labels, least := range s.Apart {
		first, second, _ := strings.Cut(labels, " ")
		from, _ := strconv.Atoi(got[first])
		if to, _ := strconv.Atoi(got[second]); from == 0 || to-from < least {
			return fmt.Errorf("%s returned %q and %s returned %q, want times at least %d ms apart", first, got[first], second, got[second], least)
		}
	}
	return nil
}
