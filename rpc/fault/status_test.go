package fault

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

func TestStatus(t *testing.T) {
	for name, c := range map[string]struct {
		err    error
		code   codes.Code
		reason string
	}{
		"invalid":         {Invalid("x must be y"), codes.InvalidArgument, "invalid"},
		"wrapped":         {fmt.Errorf("reading: %w", NotFound("no queue")), codes.NotFound, "not_found"},
		"unique":          {&Task{ID: 1, Code: task.UniqueTaken}, codes.AlreadyExists, "unique_taken"},
		"stale":           {&Task{ID: 1, Code: task.StaleToken}, codes.FailedPrecondition, "stale_token"},
		"code":            {task.UnknownSession, codes.FailedPrecondition, "unknown_session"},
		"not leader":      {&raftfsm.NotLeaderError{}, codes.Unavailable, "not_leader"},
		"unknown outcome": {fmt.Errorf("x: %w", raftfsm.ErrUnknownOutcome), codes.Unavailable, "unknown_outcome"},
		"restored":        {fmt.Errorf("x: %w", raftfsm.ErrRestored), codes.FailedPrecondition, "restored"},
		"overloaded":      {raftfsm.ErrOverloaded, codes.ResourceExhausted, "overloaded"},
		"full memory":     {fmt.Errorf("x: %w", raftfsm.ErrNoMemory), codes.ResourceExhausted, "no_memory"},
		"sessions":        {raftfsm.ErrTooManySessions, codes.ResourceExhausted, "too_many_sessions"},
		"weights":         {raftfsm.ErrTooManyWeights, codes.ResourceExhausted, "too_many_weights"},
		"full disk":       {fmt.Errorf("x: %w", raftfsm.ErrNoSpace), codes.ResourceExhausted, "no_space"},
		"too large":       {raftfsm.ErrTooLarge, codes.InvalidArgument, "too_large"},
		"stopping":        {raftfsm.ErrStopped, codes.Unavailable, "stopping"},
		"deadline":        {context.DeadlineExceeded, codes.DeadlineExceeded, "deadline"},
		"cancelled":       {context.Canceled, codes.Canceled, "cancelled"},
		"of gRPC":         {status.Error(codes.Unimplemented, "x"), codes.Unimplemented, ""},
		"other":           {errors.New("disk on fire"), codes.Internal, "internal"},
	} {
		s := Status(c.err)
		if s.Code() != c.code || Reason(s) != c.reason || s.Message() == "" {
			t.Errorf("%s: %v, reason %q", name, s, Reason(s))
		}
	}
	if Status(nil) != nil || Part(nil) != nil {
		t.Error("nil isn't nil")
	}
}

// Every state machine error must map to a status and reason.
func TestEveryCodeHasAStatus(t *testing.T) {
	for c := task.UniqueTaken; c <= task.Invalid; c++ {
		if s := Status(c); s.Code() == codes.OK || s.Code() == codes.Internal || Reason(s) == "" {
			t.Errorf("%v: %v", c, s)
		}
	}
}

func TestStatusDetails(t *testing.T) {
	info := func(s *status.Status) (info *errdetails.ErrorInfo, retry *errdetails.RetryInfo) {
		for _, d := range s.Details() {
			switch d := d.(type) {
			case *errdetails.ErrorInfo:
				info = d
			case *errdetails.RetryInfo:
				retry = d
			}
		}
		return info, retry
	}
	taken, _ := info(Status(&Task{ID: 42, Code: task.UniqueTaken}))
	if taken.GetMetadata()["task_id"] != task.ID(42).String() || taken.GetDomain() != errorDomain {
		t.Errorf("a taken key: %v", taken)
	}
	if _, retry := info(Status(raftfsm.ErrOverloaded)); retry.GetRetryDelay().AsDuration() != overloadedRetryDelay {
		t.Errorf("overloaded: %v", retry)
	}
	err := WithLeader(&raftfsm.NotLeaderError{Leader: "n2:7301"}, func() string { return "n2:7300" })
	if leader, _ := info(Status(err)); leader.GetMetadata()["leader"] != "n2:7300" || LeaderTrailer(err).Get(LeaderHeader)[0] != "n2:7300" {
		t.Errorf("the leader is elsewhere: %v", leader)
	}
	if LeaderTrailer(&raftfsm.NotLeaderError{Leader: "n2:7301"}) != nil {
		t.Error("the trailer has the leader's Raft address")
	}
}

// TestReasonsAreDocumented checks that docs/api/errors.md lists the reason of every state machine error under its status.
func TestReasonsAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../../docs/api/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{} // reasons, by status
	for line := range strings.Lines(string(text)) {
		if cells := strings.Split(line, "|"); len(cells) == 5 {
			for name := range strings.SplitSeq(cells[2], ",") {
				rows[strings.TrimSpace(name)] += cells[1]
			}
		}
	}
	for code, c := range statusByCode {
		if code == task.OK || c.reason == "" {
			continue
		}
		if row := rows[CodeName(c.code)]; !strings.Contains(row, "`"+c.reason+"`") {
			t.Errorf("no row of %s has %s", CodeName(c.code), c.reason)
		}
	}
}

func TestLimitErrorsNameTheLimitAndTheRemedy(t *testing.T) {
	limits := []error{
		ErrWaiters, ErrLong, raftfsm.ErrOverloaded, raftfsm.ErrNoSpace, &Task{Code: task.TooManyBatches}, &Batch{Code: task.TooManyBatches},
	}
	for code, c := range statusByCode {
		if c.code == codes.ResourceExhausted || strings.HasPrefix(c.reason, "too_many") {
			limits = append(limits, code)
		}
	}
	form := regexp.MustCompile(`\(limit [^)]+\): \w+`)
	for _, err := range limits {
		if message := Status(err).Message(); !form.MatchString(message) {
			t.Errorf(`%q: want "PROBLEM (limit VALUE): REMEDY"`, message)
		}
	}
}
