//go:build examples

package web

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
)

// recipe is a program of examples/agent that serves the queue "support".
type recipe struct {
	name     string
	language agentLanguage
	fields   string // further fields of the payload
}

var (
	streamingRecipe  = recipe{"streamText", typeScriptWorker("vercel.ts"), `, "stream": true`}
	frameworkRecipes = []recipe{
		{"openai-agents", pythonWorker("openai_agents"), ""},
		{"generateText", typeScriptWorker("vercel.ts"), ""},
		streamingRecipe,
	}
	minimalRecipes = []recipe{
		{"minimal-python", pythonWorker("minimal"), ""},
		{"minimal-typescript", typeScriptWorker("minimal.ts"), ""},
	}
)

func pythonWorker(module string) agentLanguage {
	return agentLanguage{name: "python", program: agentPython, worker: []string{"-m", "rowlock", "worker", module}}
}

func typeScriptWorker(file string) agentLanguage {
	// The AI SDK refuses to load if the variable is set but empty.
	return agentLanguage{name: "typescript", program: "env", worker: []string{"-u", "OPENAI_BASE_URL", "node", file}}
}

// recipeRun is a recipe's worker with its latest task.
type recipeRun struct {
	*chatSite
	t      *testing.T
	fields string
	worker *process.Process
	id     string
}

func withEachRecipe(t *testing.T, recipes []recipe, test func(*testing.T, *recipeRun)) {
	t.Helper()
	for _, recipe := range recipes {
		t.Run(recipe.name, func(t *testing.T) {
			t.Parallel()
			s := newAgentBackend(t, recipe.language, 1)
			test(t, &recipeRun{chatSite: s, t: t, fields: recipe.fields, worker: s.startWorker(t)})
		})
	}
}

func (r *recipeRun) enqueue(question string) {
	r.t.Helper()
	r.enqueueKind("support", fmt.Sprintf(`, "question": %q`, question))
}

// enqueueKind starts a task whose payload has further fields, each after a comma.
func (r *recipeRun) enqueueKind(kind, fields string) {
	r.t.Helper()
	payload := `{"user": "ada"` + fields + r.fields + "}"
	r.id = strings.TrimSpace(r.cli(r.t, "enqueue", "support", "--kind", kind, "--retry-delays", "10ms", "--payload", payload))
}

func (r *recipeRun) killWorker() {
	r.t.Helper()
	must(r.t, r.worker.Kill())
	r.worker = r.startWorker(r.t)
}

// awaitEntry returns the entry whose name has a suffix, once it exists.
func (r *recipeRun) awaitEntry(suffix string) (found client.Step) {
	r.t.Helper()
	eventually.Within(r.t, waitTimeout, "the entry "+suffix, func() bool {
		for _, e := range r.journal(r.t, r.id) {
			if strings.HasSuffix(e.Name, suffix) {
				found = e
			}
		}
		return found.Name != ""
	})
	return found
}

func (r *recipeRun) decide(order int, approved bool) {
	r.t.Helper()
	wait := r.awaitEntry(fmt.Sprintf("/refund/%d/approval", order))
	_, err := r.client.Signal(r.t.Context(), r.id, wait.Name, approved)
	must(r.t, err)
}

// awaitCalls waits until the stand-in has received at least the given numbers of requests and refunds.
func (r *recipeRun) awaitCalls(requests, refunds int) {
	r.t.Helper()
	eventually.Within(r.t, waitTimeout, fmt.Sprintf("%d requests and %d refunds", requests, refunds), func() bool {
		seen := r.model(r.t)
		return len(seen.Requests) >= requests && len(seen.Refunds) >= refunds
	})
}

// await waits until the task has a state or reason.
func (r *recipeRun) await(want string) (task *client.TaskInfo) {
	r.t.Helper()
	eventually.Within(r.t, waitTimeout, "a task that is "+want, func() bool {
		var err error
		task, err = r.client.Get(r.t.Context(), r.id)
		must(r.t, err)
		found := string(task.State) == want || task.Reason == want
		if !found && task.State.Ended() {
			r.t.Fatalf("the task is %s, want %s: %v", task.State, want, task.Errors)
		}
		return found
	})
	return task
}

func (r *recipeRun) expectAnswer(want string) {
	r.t.Helper()
	var got string
	must(r.t, json.Unmarshal(r.await("completed").Result, &got))
	if !strings.Contains(got, want) {
		r.t.Errorf("got the answer %q, want %q in it", got, want)
	}
}

// expectCalls checks the numbers of calls so far, and that only order 7 was refunded.
func (r *recipeRun) expectCalls(requests, refunds int) {
	r.t.Helper()
	seen := r.model(r.t)
	want := slices.Repeat([]struct{ Key string }{{"refund/ada/7"}}, refunds)
	if len(seen.Requests) != requests || !slices.Equal(seen.Refunds, want) {
		r.t.Errorf("got %d requests and the refunds %v, want %d and %v", len(seen.Requests), seen.Refunds, requests, want)
	}
}

// TestAgentExampleRecipeRepeatsOnlyInterruptedCalls kills the worker while it waits for an approval, a tool and the model.
func TestAgentExampleRecipeRepeatsOnlyInterruptedCalls(t *testing.T) {
	withEachRecipe(t, slices.Concat(frameworkRecipes, minimalRecipes), func(t *testing.T, r *recipeRun) {
		r.control(t, `{"refund_status": null}`)
		r.enqueue("refund 8,7")
		r.await("waiting_for_signal")
		r.killWorker()
		r.expectCalls(1, 0)

		r.decide(8, false)
		r.decide(7, true)
		r.awaitCalls(1, 1)
		r.killWorker()
		r.awaitCalls(1, 2)
		r.control(t, `{"refund_status": 200, "pause_after": 0}`)

		r.awaitCalls(2, 2)
		r.killWorker()
		r.awaitCalls(3, 2)
		r.control(t, `{"pause_after": null}`)
		r.expectAnswer("The tool said: Refunded order 7.")
		r.expectCalls(3, 2)
	})
}

func TestAgentExampleRecipeHidesA429FromTheModel(t *testing.T) {
	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		r.control(t, `{"status": 429, "refund_status": 429, "retry_after": "3600"}`)
		r.enqueue("refund 7")
		r.await("sleeping")
		r.expectCalls(1, 0)
		r.control(t, `{"status": 200}`)
		r.cli(t, "task", "retry", r.id)

		r.decide(7, true)
		r.await("sleeping")
		r.killWorker()
		r.expectCalls(2, 1)
		r.control(t, `{"refund_status": 200}`)
		r.cli(t, "task", "retry", r.id)
		r.expectAnswer("The tool said: Refunded order 7.")
		r.expectCalls(3, 2)
	})
}

func TestAgentExampleRecipeReplaysAFinalFailure(t *testing.T) {
	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		r.enqueue("refund 7")
		r.awaitEntry("/approval")
		r.control(t, `{"refund_status": 402, "pause_after": 0}`)
		r.decide(7, true)
		r.awaitCalls(2, 1)
		r.killWorker()
		r.awaitCalls(3, 1)
		r.control(t, `{"pause_after": null}`)
		r.expectAnswer("the refund was declined")
		r.expectCalls(3, 1)

		// The model's final failure ends the task, even if an earlier request has succeeded.
		r.enqueue("refund 7")
		r.awaitEntry("/approval")
		r.control(t, `{"status": 500, "refund_status": 500}`)
		r.decide(7, true)
		r.await("dead_letter")
		r.expectCalls(3+1+5, 1+3)

		r.control(t, `{"status": 200}`)
		r.enqueue("list 2 orders")
		r.expectAnswer("green tea")
	})
}

// TestAgentExampleRecipeStopsAtACancellation cancels a task while it waits for approvals, a tool and the model.
func TestAgentExampleRecipeStopsAtACancellation(t *testing.T) {
	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		cancel := func(requests, refunds int) {
			t.Helper()
			r.cli(t, "task", "cancel", r.id, "--grace", "1h")
			r.await("cancelled")
			r.expectCalls(requests, refunds)
		}
		r.enqueue("refund 7,8")
		r.await("waiting_for_signal")
		r.killWorker()
		cancel(1, 0)

		r.control(t, `{"refund_status": null}`)
		r.enqueue("refund 7,8")
		r.decide(7, true)
		r.awaitCalls(2, 1)
		cancel(2, 1)

		r.control(t, `{"pause_after": 0}`)
		r.enqueue("refund 7")
		r.awaitCalls(3, 1)
		cancel(3, 1)
	})
}

// expectDeadLetter checks that the task has failed once, with a text in its error.
func (r *recipeRun) expectDeadLetter(want string) {
	r.t.Helper()
	task := r.await("dead_letter")
	if task.Attempt != 1 || !strings.Contains(fmt.Sprint(task.Errors), want) {
		r.t.Errorf("got %d attempts with the errors %v, want one with %q", task.Attempt, task.Errors, want)
	}
}

func TestAgentExampleRecipeDoesNotRetryInVain(t *testing.T) {
	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		r.control(t, `{"status": 400}`)
		r.enqueue("hello")
		r.expectDeadLetter("responds with 400")
		r.expectCalls(1, 0)

		r.control(t, `{"status": 200, "always_call": "list_orders"}`)
		r.enqueue("hello")
		r.expectDeadLetter("turns")
		r.expectCalls(1+8, 0)

		r.control(t, `{"always_call": "invented"}`)
		r.enqueue("hello")
		r.expectDeadLetter("") // one framework fails at once, and the other at its limit of turns
	})
}

func TestAgentExampleRecipeAsksAgainForAReusedCallID(t *testing.T) {
	withEachRecipe(t, slices.Concat(frameworkRecipes, minimalRecipes), func(t *testing.T, r *recipeRun) {
		r.control(t, `{"always_call": "refund"}`)
		r.enqueue("hello")
		r.decide(7, true)
		r.awaitEntry("1/same/refund/7/approval")
		r.control(t, `{"always_call": ""}`)
		r.decide(7, false)
		r.await("completed")
		r.expectCalls(3, 1)
	})
}

// TestAgentExampleRecipeKeepsItsNamesWithoutAPrefix protects tasks in flight, which would repeat a
// renamed refund.
func TestAgentExampleRecipeKeepsItsNamesWithoutAPrefix(t *testing.T) {
	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		r.enqueue("refund 7")
		r.decide(7, true)
		r.await("completed")

		var got []string
		for _, entry := range r.journal(t, r.id) {
			got = append(got, entry.Name)
		}
		want := []string{"model/0", "0/call_1_0/refund/7/approval", "0/call_1_0/refund/7", "model/1"}
		if !slices.Equal(got, want) {
			t.Errorf("got the entries %q, want %q", got, want)
		}
	})
}

// TestAgentExampleRecipeKeepsALongConversation replays the handler in every turn, and passes two
// checkpoints that forget steps.
func TestAgentExampleRecipeKeepsALongConversation(t *testing.T) {
	const turns = 12
	type message struct{ Content string }

	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		say := func(turn int, text string) {
			t.Helper()
			r.awaitEntry(fmt.Sprintf("turn/%d/message", turn))
			r.await("waiting_for_signal")
			_, err := r.client.Send(t.Context(), r.id, "inbox", text)
			must(t, err)
		}

		r.enqueueKind("conversation", "")
		var got, want []message
		for turn := range turns {
			question := fmt.Sprintf("question %d", turn)
			answer := fmt.Sprintf("Answer %d. You said: %s", turn+1, question)
			say(turn, question)
			want = append(want, message{question}, message{answer})
		}
		say(turns, "/end")

		must(t, json.Unmarshal(r.await("completed").Result, &got))
		if !slices.Equal(got, want) {
			t.Errorf("got the messages %q, want %q", got, want)
		}
		r.expectCalls(turns, 0)
	})
}

// TestAgentExampleRecipeAnswersInParallel ends three branches in reverse order, with replays.
func TestAgentExampleRecipeAnswersInParallel(t *testing.T) {
	withEachRecipe(t, frameworkRecipes, func(t *testing.T, r *recipeRun) {
		r.enqueueKind("answer_all", `, "questions": ["refund 8", "refund 7", "list 2 orders"]`)
		r.await("waiting_for_signal")
		if name := r.awaitEntry("/7/approval").Name; !strings.HasPrefix(name, "question/1/0/") {
			t.Errorf("got the approval %q, want the prefix of its branch", name)
		}
		r.decide(7, true)
		r.awaitEntry("question/1/model/1")
		r.await("waiting_for_signal")
		r.decide(8, false)

		var got []string
		must(t, json.Unmarshal(r.await("completed").Result, &got))
		want := []string{"rejected", "Refunded order 7.", "green tea"}
		if !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("got the answers %q, want %q in them", got, want)
		}
		r.expectCalls(6, 1)
	})
}

func TestAgentExampleRecipeRecordsOnlyWholeStreams(t *testing.T) {
	withEachRecipe(t, []recipe{streamingRecipe}, func(t *testing.T, r *recipeRun) {
		r.control(t, `{"cut_off": true}`)
		r.enqueue("hello")
		r.expectDeadLetter("cut off")
		r.expectCalls(5, 0)

		r.control(t, `{"cut_off": false, "padding": 24000}`) // more than 1 MiB as separate deltas
		r.enqueue("hello")
		r.expectAnswer("hello" + strings.Repeat(" more", 24000))
	})
}
