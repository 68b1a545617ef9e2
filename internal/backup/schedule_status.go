package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/store/archive"
)

// maxProblem limits the text of a failure, which is replicated.
const maxProblem = 1000

// Failure is a failed step that has not succeeded since. The zero value means that there is none.
type Failure struct {
	Step  string    `json:"step"`
	Error string    `json:"error"`
	Since time.Time `json:"since"` // when the series of failures began
	// Damaged is set if the step failed because a file at the destination is damaged.
	Damaged bool `json:"damaged,omitempty"`
	// Last is when the newest valid backup was taken. A later leader may be unable to read the
	// destination.
	Last time.Time `json:"last,omitzero"`
}

// String describes the failure, or returns "" if there is none.
func (f Failure) String() string {
	if f.Step == "" {
		return ""
	}
	what := map[string]string{
		stepLook: "use the destination", stepSave: "save a backup", stepVerify: "verify the backup",
		stepVerifyLog: "verify the archived log", stepPrune: "remove old backups",
	}
	return fmt.Sprintf("cannot %s: %s", what[f.Step], f.Error)
}

// FailureStore passes the current failure from one leader to the next.
type FailureStore interface {
	Load() Failure
	Store(ctx context.Context, f Failure) error
}

// Status is the state of a Schedule.
type Status struct {
	// Listed is set once this leader has read the destination, and Checked once it has also done
	// the work that was due.
	Listed, Checked bool
	// Unused is set while backups are deferred because the cluster has nothing to back up.
	Unused                       bool
	Last, Verified               time.Time // when the newest valid and the newest verified backup were taken
	LogVerified, RestorableSince time.Time
	Bytes                        int64
	Took                         time.Duration
	Failure                      Failure
}

// Status may be called concurrently with Run. It is meaningful only on the leader.
func (s *Schedule) Status() Status {
	stored := s.storedFailure()
	m := s.metrics
	m.mu.Lock()
	defer m.mu.Unlock()
	st := Status{Listed: m.leads, Checked: m.checked, Unused: m.unused, Took: m.took, Failure: stored}
	if m.failure != nil {
		st.Failure = *m.failure
	}
	if !m.leads {
		st.Last = st.Failure.Last
		return st
	}
	st.Last = m.last
	st.Verified = m.lastVerified
	st.Bytes = m.bytes
	st.LogVerified = m.lastLogVerified
	st.RestorableSince = m.restorableSince
	return st
}

func (s *Schedule) storedFailure() Failure {
	if s.Failures == nil {
		return Failure{}
	}
	return s.Failures.Load()
}

// noteFailure makes a failed step the current failure.
func (s *Schedule) noteFailure(ctx context.Context, step string, err error) {
	st := s.Status()
	f := Failure{Step: step, Error: excerpt.Head(err.Error(), maxProblem), Since: st.Failure.Since, Last: st.Last.UTC()}
	f.Damaged = errors.Is(err, archive.ErrDamaged)
	if f.Since.IsZero() {
		f.Since = s.Now().UTC().Truncate(time.Second)
	}
	s.setFailure(ctx, f)
}

// noteSuccess ends the current failure if it is that of the given step.
func (s *Schedule) noteSuccess(ctx context.Context, step string) {
	if s.Status().Failure.Step == step {
		s.setFailure(ctx, Failure{})
	}
}

// notePass records that all work that was due has succeeded. The log's verification and pruning are
// due only after a backup, so their failures last until then, unless the configuration no longer
// has those steps.
func (s *Schedule) notePass(ctx context.Context) {
	f := s.Status().Failure
	if lasts := (f.Step == stepVerifyLog && s.Log) || (f.Step == stepPrune && !s.Policy.IsZero()); !lasts {
		f = Failure{}
	}
	s.setFailure(ctx, f)
	s.metrics.set(func() { s.metrics.checked = true })
}

// setFailure replicates only changes, so that working backups add nothing to the log.
func (s *Schedule) setFailure(ctx context.Context, f Failure) {
	if old := s.storedFailure(); s.Failures != nil && (old.String() != f.String() || old.Damaged != f.Damaged || !old.Last.Equal(f.Last)) {
		if err := s.Failures.Store(ctx, f); err != nil {
			s.Logger.Debug("cannot record the state of the backups for the next leader", "error", err)
		}
	}
	s.metrics.set(func() { s.metrics.failure = &f })
}
