package journal

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/errorrecord"
)

// detail is the error_detail of a failed step.
type detail struct {
	errorrecord.Record
	// Cancelled means that the handler cancelled the step.
	Cancelled bool `json:"cancelled,omitempty"`
	// Calls is how often the handler has called the step.
	Calls int `json:"calls,omitempty"`
	// Elapsed is the time in seconds from the start of the step to the write, which can be long after its end.
	Elapsed float64 `json:"elapsed,omitempty"`
}

// failedRun is a run of a step's function that returned an error.
type failedRun struct {
	detail  detail
	message string
	begin   time.Time
	took    time.Duration
	snoozed bool // the error asks for a snooze
}

// newRun describes the error at once, because the handler may modify it.
func newRun(err error, begin time.Time) *failedRun {
	record, snoozed := errorrecord.Of(err)
	return &failedRun{detail: detail{Record: *record}, message: record.Message, begin: begin, took: time.Since(begin), snoozed: snoozed}
}

// failureWrite returns the write that records a failed run.
func (j *Journal) failureWrite(k key, run *failedRun, reopen pb.JournalWrite_Reopen) (*pb.JournalWrite, error) {
	w := &pb.JournalWrite{Kind: k.kind, Name: k.name, Error: run.message, Seconds: run.took.Seconds()}
	if !j.level6() {
		return w, nil
	}
	w.Reopen, run.detail.Elapsed = reopen, time.Since(run.begin).Round(time.Millisecond).Seconds()
	subject := client.EntrySubject(&pb.JournalEntry{Kind: k.kind, Name: k.name})
	for round := 0; ; round++ {
		data, err := json.Marshal(&run.detail)
		if err == nil {
			data, err = j.attempt.Codec.Encode(context.WithoutCancel(j.ctx), subject, data)
		}
		switch {
		case err != nil:
			return nil, j.fail(fmt.Errorf("encoding the error of %s: %w", k, err))
		case len(data) <= maxDetailBytes:
			w.ErrorDetail = data
			return w, nil
		case !run.detail.Shrink(round):
			return w, nil
		}
	}
}

// detailOf returns the detail of a failed step. It is zero if there is none, and partial if another SDK wrote it.
func (j *Journal) detailOf(e *pb.JournalEntry) (d detail, _ error) {
	data, err := j.decode(e, e.GetErrorDetail())
	if len(data) > 0 {
		_ = json.Unmarshal(data, &d)
	}
	return d, err
}

// rebuild returns the original error, or nil if it was not recorded.
func (d detail) rebuild(e *pb.JournalEntry) error {
	if d.Type == "" && d.Message == "" {
		return nil
	}
	d.Message = e.GetError() // it may have been shortened in the detail
	return d.Rebuild()
}
