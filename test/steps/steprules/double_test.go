//go:build sdks

package steprules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/workertest"
)

// inDriver is a task in the test double of the Python or TypeScript SDK. Each action is a connection to its driver, with one line of JSON
// in each direction.
type inDriver struct {
	addr     string
	job      job
	settings settings
}

func (d *inDriver) do(ctx context.Context, a action) (r reply, err error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", d.addr)
	if err != nil {
		return r, err
	}
	defer conn.Close()
	request := struct {
		action
		settings
		Job job `json:"job"`
	}{a, d.settings, d.job}
	if err = errors.Join(json.NewEncoder(conn).Encode(request), json.NewDecoder(conn).Decode(&r)); r.Result == "crashed" {
		err = fmt.Errorf("%s: %s", a.Do, r.Error)
	}
	return r, err
}

// inWorkertest is a task in the Go SDK's test double. That runs single attempts, so this type retries them, without a limit.
type inWorkertest struct {
	t        *testing.T
	job      job
	timeout  int
	attempts int
	journal  workertest.Journal
	last     reply
	skips    bool // the next run may skip time
}

func (w *inWorkertest) do(_ context.Context, a action) (r reply, err error) {
	var duplicate bool
	switch a.Do {
	case "enqueue":
	case "status":
		if a.Child == "" {
			r = w.last
		}
	case "advance":
		w.skips = true
	case "run":
		w.run()
	case "signal":
		duplicate, err = w.journal.Signal(a.Name, a.Payload)
	case "send":
		duplicate, err = w.journal.Send(a.Name, a.Payload, cmp.Or(a.ID, a.Payload))
	case "cancel":
		w.journal.Cancel(ms(a.MS))
	case "retry":
		w.journal.Retry()
		w.last = reply{}
	case "complete_step":
		w.last, err = reply{}, w.journal.CompleteStep(a.Name, a.Payload)
	case "checkpoint":
		r = checkpointOf(w.journal.Steps(), a.Name)
	case "only_step":
		w.last, err = reply{}, w.journal.RetryOnlyStep(a.Name, client.KeepSignals())
	case "from_step":
		w.last, err = reply{}, w.journal.RetryFromStep(a.Name, client.KeepSignals())
	default:
		return r, fmt.Errorf("workertest has no action %q", a.Do)
	}
	if errors.Is(err, client.ErrSignalTooLate) || errors.Is(err, client.ErrNotFound) {
		return reply{Result: "refused", Error: err.Error()}, nil
	} else if duplicate {
		r.Result = "duplicate"
		if a.Do == "signal" && slices.ContainsFunc(w.journal.Steps(), func(e client.Step) bool {
			return e.Kind == "message" && string(e.Value) == strconv.Quote(a.Payload)
		}) {
			r.Result = "queued"
		}
	}
	return r, err
}

// run runs the task until it ends or is suspended.
func (w *inWorkertest) run() {
	payload, _ := json.Marshal(w.job)
	options := []workertest.Option{
		workertest.UseJournal(&w.journal), workertest.ChildFunc(jobKind, interpret),
		workertest.Task(func(t *worker.RawTask) { t.Timeout, t.MaxAttempts = ms(w.timeout), cmp.Or(w.attempts, defaultAttempts) }),
	}
	if !w.skips {
		options = append(options, workertest.StopAtSuspension())
	}
	w.skips = false
	for failures := 0; !w.last.hasEnded(); failures++ {
		result := workertest.RunRaw(w.t, interpret, jobKind, payload, options...)
		switch w.last = (reply{Error: fmt.Sprint(result.Err), Missed: result.MissedSteps}); {
		case result.Cancelled:
			w.last.State = string(client.Cancelled)
		case result.Kind == worker.Completed:
			w.last.State = string(client.Completed)
		case result.Kind == worker.FailedForGood, failures >= defaultAttempts:
			w.last.State = string(client.DeadLetter)
		case result.Kind == worker.Suspended:
			for _, e := range slices.DeleteFunc(result.Steps, func(e client.Step) bool { return e.Kind != "signal" || e.State != "pending" }) {
				w.last.WaitingFor = append(w.last.WaitingFor, cmp.Or(e.Mailbox, e.Name))
			}
			return
		}
	}
}
