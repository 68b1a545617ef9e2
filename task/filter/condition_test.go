package filter

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// atoms are conditions that are evaluated without CEL.
var atoms = []string{
	`queue == "mail"`, `"mail" != queue`, `kind.startsWith("se")`, `kind in ["send", "x"]`, `state == "pending"`, `state in ["dead_letter", "running"]`, `reason == ""`,
	`priority > 5`, `5 >= priority`, `retry_count == 3`, `attempt < 1`, `worker_deaths != 0`, `payload_bytes <= 64`,
	`age > duration("1h")`, `duration("30m") < age`, `idle >= duration("0s")`, `finished_age < duration("2h")`,
	`enqueued_at > timestamp("2023-11-14T20:00:00Z")`, `run_at <= timestamp("2030-01-01T00:00:00Z")`,
	`labels.customer == "7"`, `labels["customer"] != "7"`, `labels.customer < labels.env`, `has(labels.env)`, `"env" in labels`, `labels.env in ["prod"]`, `labels.none == ""`,
	`error.contains("timeout")`, `error.endsWith("refused")`, `error.matches("^dial.*[0-9]+")`, `error == ""`, `error == kind`,
	`fingerprint == "` + PrintOf("first").String() + `"`, `fingerprint > "8"`, `fingerprint == "x"`, `worker_id == "w1"`, `unique_key == ""`, `id < "0000000000010"`,
	`batch_id != ""`, `true`, `false`,
	`priority * 2 > 5`, `attempt + 1 >= max_attempts`, `max_attempts - attempt < 2`, `payload_bytes / 10 == 6`, `payload_bytes / priority > 7`, `payload_bytes % 2 == attempt`,
	`9223372036854775807 + attempt > 0`, `-9223372036854775807 - priority < 0`, `9223372036854775807 * priority > 0`, `size(error) > 20`, `error.size() == 0`, `size(labels.env) == 4`,
	`payload.user.tier == "gold"`, `"gold" == payload["user"].tier`, `payload.to == "ad\u0061"`, `payload.text == "a/b"`, `payload.amount > 12`, `payload.amount >= 12.5`, `payload.amount != 12u`,
	`payload.amount == "12.5"`, `payload.amount < "13"`, `payload.items == 1`, `payload.user != "gold"`, `payload.none == null`, `payload.none != null`, `payload.none < null`, `payload.user > 1`,
	`payload.on == true`, `payload.on > false`, `payload.off < true`, `payload.off != false`, `payload == "text"`, `payload == 7`, `payload > 6`, `has(payload.user)`, `has(payload.user.tier)`,
	`has(payload.to.x)`, `has(payload.none.x)`, `has(payload.on.x)`, `has(payload.items.x)`, `payload.to in ["ada", "bob"]`, `payload.amount in ["12.5"]`, `payload.to.contains("d")`, `payload.to.startsWith("ad")`, `payload.user.tier.endsWith("ld")`, `payload.amount.contains("1")`,
	`payload.long == 9007199254740993`, `payload.long > 9007199254740992`, `payload.big > 1`, `payload.twice == 2`, `payload.wide == "Ärger"`, `payload[" a key "][""] == 1`,
	`started_at != finished_at`, `started_at - enqueued_at > duration("1m")`, `finished_at - timestamp("0001-01-01T00:00:00Z") > duration("1s")`, `age > idle`,
}

// others are conditions that only CEL can evaluate. At most, quotedForm can reject a task beforehand.
var others = []string{
	`payload.items[0] == 1`, `payload.to.matches("^a")`, `payload.to + "a" == "adaa"`, `payload[kind] == 1`, `size(labels) > 1`, `age + idle > duration("1h")`, `(priority > 5) == true`, `labels.exists(k, k == "env")`, `priority > 5.5`,
}

// payloads contain the values that the conditions read in various encodings, or other values in their place.
var payloads = []string{
	` { "amount" : 12 , "items" : [ 1 , { "to" : "x" } , "]" ] , "user" : { "a" : {} , "tier" : "gold" } , "to" : "ada" } `,
	`{"none":null,"on":true,"off":false,"amount":-0,"to":""}`, `{"on":"true","off":0,"amount":"12.5","user":[{"tier":"gold"}]}`,
	`{"long":9007199254740993,"amount":13}`, `{"long":9007199254740992.0}`, `{"big":1e999,"amount":13}`, `{"big":1E2,"to":"1e5"}`, `{"twice":1,"amount":12.5,"twice":2}`,
	`{"wide":"Ärger","to":"bob"}`, "{\"wide\":\"\xc4rger\",\"to\":\"ada\"}", `{" a key ":{"":1}}`, `{"a key":1}`, `"text"`, ` 7 `, `null`, `[]`, `{}`, `{"to":"ada"`, `{"to":"ada"} x`, ``, `{"user":{"tier":"gold"},"user":7}`,
}

// variedTasks returns tasks with different sets of fields.
func variedTasks() []task.Task {
	seven, prod := task.Label{Key: "customer", Value: "7"}, task.Label{Key: "env", Value: "prod"}
	tasks := []task.Task{
		*dead(),
		{Queue: "mail", Kind: "send", State: task.Pending, EnqueuedAt: now - second, Priority: 5, Labels: []task.Label{seven}},
		{ID: 9, Queue: "b", Kind: "x", State: task.Running, EnqueuedAt: now - 7200*second, StartedAt: now - 60*second, Priority: 9, Labels: []task.Label{prod, seven}, Worker: "w1", Attempt: 1},
		{Queue: "mail", State: task.DeadLetter, Reason: task.ReasonExpired, FinishedAt: now - 3600*second, Payload: []byte(`{"to":"ad\u0061","user":{"tier":"silver"}}`)},
		{Kind: "send", State: task.Scheduled, RunAt: now + second, Errors: []task.AttemptError{{Message: "dial: timeout 7 refused"}}, Payload: []byte(`{"user":{"tier":"\u0067old"},"text":"a\/b"}`)},
		{Kind: "send", State: task.Cancelled, FinishedAt: now, Errors: []task.AttemptError{{Message: "first"}}, Labels: []task.Label{{Key: "env"}}, Payload: []byte(`no JSON, "gold"`)},
	}
	for _, payload := range payloads {
		tasks = append(tasks, task.Task{Queue: "p", Kind: "send", State: task.Pending, Payload: []byte(payload)})
	}
	return tasks
}

// TestConditionsAgreeWithCEL checks that conditions and random combinations of them give the same results natively and in CEL.
func TestConditionsAgreeWithCEL(t *testing.T) {
	tasks := variedTasks()
	check := func(text string, whole bool) {
		t.Helper()
		f, err := Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if f.conditions.complete != whole {
			t.Errorf("%s takes CEL: %t, want %t", text, !f.conditions.complete, !whole)
		}
		for i := range tasks {
			x := &tasks[i]
			judge := f.At(now, t.Context().Err)
			judge.reset(x)
			want, err := judge.evaluate()
			if err != nil {
				t.Fatalf("%s: %v", text, err)
			}
			if got, err := judge.Match(x); err != nil || got != want {
				t.Errorf("%s matches task %d: %t, %v, want %t", text, i, got, err, want)
			}
			for part := range Payload + 1 {
				if want && !judge.May(x, part) {
					t.Errorf("%s matches task %d, but May rejects its part %d", text, i, part)
				}
			}
			failed := x.Failures > 0 || len(x.Errors) > 0
			if chance := judge.Chance(&task.Sort{Queue: x.Queue, Kind: x.Kind, State: x.State, Priority: x.Priority, Failed: failed}); chance == task.FullChance && !want || chance == task.NoChance && want {
				t.Errorf("%s on task %d: Match = %t, but Chance = %d", text, i, want, chance)
			}
		}
	}
	for _, atom := range atoms {
		check(atom, true)
		check("!("+atom+")", true)
	}
	for _, other := range others {
		check(other, false)
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		check(compound(r, 3, atoms), true)
	}
	for range 100 {
		text := compound(r, 2, atoms) + " && " + others[r.IntN(len(others))] + " && " + compound(r, 2, append(others, atoms...))
		check(text, false)
	}
}

// compound combines conditions at random.
func compound(r *rand.Rand, depth int, of []string) string {
	if depth == 0 {
		return of[r.IntN(len(of))]
	}
	a, b := compound(r, r.IntN(depth), of), compound(r, r.IntN(depth), of)
	return fmt.Sprintf([]string{"(%s && %s)", "(%s || %s)", "!(%s && %s)", "(!(%s) || %s)"}[r.IntN(4)], a, b)
}

// TestChanceDecidesFromSort checks which filters are decided for a whole group of tasks by its queue, kind, state, priority and lack of
// failures.
func TestChanceDecidesFromSort(t *testing.T) {
	for text, want := range map[string]task.Chance{
		``:                                            task.FullChance,
		`state == "pending"`:                          task.FullChance,
		`state != "pending" && payload.x == 1`:        task.NoChance,
		`queue in ["a"] || attempt > 5`:               task.FullChance,
		`queue.startsWith("b") || attempt > 5`:        task.SomeChance,
		`!(queue == "b" && attempt > 5)`:              task.FullChance,
		`priority > 5`:                                task.NoChance,
		`priority * 2 > 5`:                            task.FullChance,
		`kind.matches("^[j-l]$")`:                     task.FullChance,
		`kind.matches("^(a?){1000}$")`:                task.SomeChance, // too slow to run for thousands of kinds
		`error.contains("timeout")`:                   task.NoChance,
		`retry_count > 0 || error.matches("x")`:       task.NoChance,
		`error == "" && retry_count == 0`:             task.FullChance,
		`worker_id == ""`:                             task.SomeChance,
		`queue == "a" && kind == "k" && age > idle`:   task.SomeChance,
		`priority * 2 > 5 && !(kind == "k")`:          task.NoChance,
		`(kind == "k") == (queue == "a")`:             task.SomeChance,
		`labels.x == "1" && labels.x != "1"`:          task.SomeChance,
		`kind < "l" && ("a" == queue || kind == "x")`: task.FullChance,
	} {
		f, err := Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		judge, sort := f.At(now, t.Context().Err), task.Sort{Queue: "a", Kind: "k", State: task.Pending, Priority: 5}
		if got := judge.Chance(&sort); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
		if sort.Failed = true; strings.Contains(text, "error") && judge.Chance(&sort) != task.SomeChance {
			t.Errorf("%s is decided for tasks that have failed", text)
		}
	}
}

// TestLabelReturnsRequiredLabel checks that Filter.Label returns a label only if every matching task must have it.
func TestLabelReturnsRequiredLabel(t *testing.T) {
	seven := task.Label{Key: "customer", Value: "7"}
	for text, want := range map[string]task.Label{
		`labels.customer == "7"`:                                  seven,
		`"7" == labels["customer"]`:                               seven,
		`priority > 3 && (labels.customer == "7" && kind == "x")`: seven,
		`payload.x == 1 && labels.customer == "7"`:                seven,
		`labels.customer == "7" || priority > 3`:                  {},
		`labels.customer != "7"`:                                  {},
		`!(labels.customer == "7")`:                               {},
		`labels.customer == kind`:                                 {},
		`has(labels.customer)`:                                    {},
	} {
		f, err := Compile(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := f.Label(); got != want {
			t.Errorf("%s asks for %v, want %v", text, got, want)
		}
	}
}

// TestLongPatternUsesCEL checks that CEL, which limits the cost, evaluates the regular expressions of a long filter.
func TestLongPatternUsesCEL(t *testing.T) {
	f, err := Compile(`error.matches("[` + strings.Repeat("ab", maxShortLength/2) + `]")`)
	if err != nil || f.conditions.complete {
		t.Errorf("evaluated without CEL: got %t (%v), want false", f.conditions.complete, err)
	}
}
