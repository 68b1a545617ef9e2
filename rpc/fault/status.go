package fault

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/rowlock/rowlock/internal/base/nodeerror"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Handlers return plain errors. Only this file converts them to gRPC statuses.

// LeaderHeader is the metadata key for the leader's API address, if it is known. It is sent as a
// header when a request was forwarded, and as a trailer when a request failed with not_leader. That
// error's ErrorInfo also has the address, as "leader".
const LeaderHeader = "rowlock-leader"

// Retry delays for errors from lower layers.
const (
	retryOverloaded = 50 * time.Millisecond
	retryNoSpace    = 5 * time.Second
	retryNoMemory   = 5 * time.Second
)

// The limit and the remedy for errors from lower layers.
const (
	adviceOverloaded = " (limit 8 to 64 MiB, depending on --memory-limit, or 262,144 commands): retry later, or send fewer requests at once"
	adviceNoSpace    = " (limit --min-free): free disk space or shorten retention; see 'rowlock doctor'"
)

// codeReason is a status code and its machine-readable reason.
type codeReason struct {
	code   codes.Code
	reason string
}

// codeStatus maps each state machine error to its status code and reason.
var codeStatus = map[task.Code]codeReason{
	task.UniqueTaken:       {codes.AlreadyExists, "unique_taken"},
	task.NotLive:           {codes.NotFound, "not_found"},
	task.StaleToken:        {codes.FailedPrecondition, "stale_token"},
	task.WrongState:        {codes.FailedPrecondition, "wrong_state"},
	task.UnknownSession:    {codes.FailedPrecondition, "unknown_session"},
	task.UnknownProducer:   {codes.FailedPrecondition, "unknown_producer"},
	task.SequenceForgotten: {codes.FailedPrecondition, "sequence_forgotten"},
	task.Draining:          {codes.FailedPrecondition, "draining"},
	task.TooManyQueues:     {codes.ResourceExhausted, "too_many_queues"},
	task.TooManyProducers:  {codes.ResourceExhausted, "too_many_producers"},
	task.WrongTerm:         {codes.Unavailable, "wrong_term"},
	task.ResolveAgain:      {codes.Aborted, "resolve_again"},
	task.NoSuchQueue:       {codes.NotFound, "no_such_queue"},
	task.DependencyFailed:  {codes.FailedPrecondition, "dependency_failed"},
	task.TooManyWorkflows:  {codes.ResourceExhausted, "too_many_workflows"},
	task.NoSuchWorkflow:    {codes.NotFound, "no_such_workflow"},
	task.Invalid:           {codes.InvalidArgument, "invalid"},
	task.NoSuchSchedule:    {codes.NotFound, "no_such_schedule"},
	task.TooManySchedules:  {codes.ResourceExhausted, "too_many_schedules"},
	task.ScheduleOverlap:   {codes.FailedPrecondition, "schedule_overlap"},
	task.ScheduleFull:      {codes.ResourceExhausted, "schedule_full"},
	task.TooManyOperations: {codes.FailedPrecondition, "too_many_operations"},
	task.NoSuchOperation:   {codes.NotFound, "no_such_operation"},
	task.QueueFull:         {codes.ResourceExhausted, "queue_full"},
	task.QuotaExceeded:     {codes.ResourceExhausted, reasonQuota},
	task.NoSuchBatch:       {codes.NotFound, "no_such_batch"},
	task.BatchClosed:       {codes.FailedPrecondition, "batch_closed"},
	task.TooManyBatches:    {codes.ResourceExhausted, "too_many_batches"},
	task.TooManyHolds:      {codes.ResourceExhausted, "too_many_holds"},
	task.TaskExists:        {codes.AlreadyExists, "task_exists"},
	task.HasDependants:     {codes.FailedPrecondition, "has_dependants"},
	task.IDOutOfRange:      {codes.InvalidArgument, "id_out_of_range"},
	task.ParentMissing:     {codes.FailedPrecondition, "parent_missing"},
	task.BeingPurged:       {codes.FailedPrecondition, "being_purged"},
	task.QueueInUse:        {codes.FailedPrecondition, "queue_in_use"},
	task.DocumentChanged:   {codes.FailedPrecondition, "changed_meanwhile"},
	task.DocumentsFull:     {codes.ResourceExhausted, "documents_full"},
	task.JournalFull:       {codes.ResourceExhausted, "journal_full"},
	task.SignalTooLate:     {codes.FailedPrecondition, "signal_too_late"},
	task.JournalChanged:    {codes.FailedPrecondition, "journal_changed"},
	task.MailboxFull:       {codes.ResourceExhausted, "mailbox_full"},
	task.NoSuchStep:        {codes.NotFound, "no_such_step"},
	task.StepNotFailing:    {codes.FailedPrecondition, "step_not_failing"},
	task.FailureHandled:    {codes.FailedPrecondition, "failure_handled"},
	task.TaskSuspended:     {codes.FailedPrecondition, "wrong_state"},
	task.SchedulePaused:    {codes.FailedPrecondition, "schedule_paused"},
	task.TickRanEarly:      {codes.FailedPrecondition, "tick_ran_early"},
	task.TimeRewinding:     {codes.FailedPrecondition, "wrong_state"}, // callers get nodeerror.ErrOverloaded instead
	task.ScheduleEnded:     {codes.FailedPrecondition, "schedule_ended"},
}

// Status converts an error to the status that callers receive. It returns nil for nil.
func Status(err error) *status.Status {
	if err == nil { // return early, because the targets of errors.As are allocated
		return nil
	}
	var (
		own     *Error
		onTask  *Task
		onTick  *Schedule
		onOp    *Operation
		code    task.Code
		other   *nodeerror.NotLeaderError
		member  *InGraph
		onBatch *Batch

		onImport *Import
		onQuota  *task.QuotaError
	)
	switch {
	case errors.As(err, &member):
		return graphStatus(member)
	case errors.As(err, &own):
		s := withInfo(own.code, own.Reason, own.text, nil)
		if own.after > 0 {
			s = withRetry(s, own.after)
		}
		return s
	case errors.As(err, &onQuota):
		return quotaStatus(onQuota)
	case errors.As(err, &onImport):
		c := onImport.status()
		return withInfo(c.code, c.reason, onImport.Error(), nil)
	case errors.As(err, &onTask):
		return taskStatus(onTask)
	case errors.As(err, &onTick):
		return scheduleStatus(onTick)
	case errors.As(err, &onOp):
		return withInfo(codes.FailedPrecondition, "wrong_state", onOp.Error(), map[string]string{"state": onOp.Op.GetState().String()})
	case errors.As(err, &onBatch):
		c := codeStatus[onBatch.Code]
		return withInfo(c.code, c.reason, onBatch.Error(), nil)
	case errors.As(err, &code):
		c := codeStatus[code]
		return withInfo(c.code, c.reason, code.Error(), nil)
	case errors.As(err, &other):
		var meta map[string]string
		if api := leaderOf(err); api != "" {
			meta = map[string]string{"leader": api}
		}
		return withInfo(codes.Unavailable, "not_leader", other.Error(), meta)
	case errors.Is(err, nodeerror.ErrUnknownOutcome):
		return withInfo(codes.Unavailable, "unknown_outcome", err.Error(), nil)
	case errors.Is(err, task.ErrRestored):
		return withInfo(codes.FailedPrecondition, ReasonRestored, task.ErrRestored.Error(), nil)
	case errors.Is(err, nodeerror.ErrOverloaded):
		return withRetry(withInfo(codes.ResourceExhausted, "overloaded", err.Error()+adviceOverloaded, nil), retryOverloaded)
	case errors.Is(err, nodeerror.ErrNoSpace):
		return withRetry(withInfo(codes.ResourceExhausted, "no_space", err.Error()+adviceNoSpace, nil), retryNoSpace)
	case errors.Is(err, nodeerror.ErrNoMemory):
		return withRetry(withInfo(codes.ResourceExhausted, "no_memory", err.Error(), nil), retryNoMemory)
	case errors.Is(err, nodeerror.ErrTooManySessions):
		return withRetry(withInfo(codes.ResourceExhausted, "too_many_sessions", err.Error(), nil), retryNoMemory)
	case errors.Is(err, nodeerror.ErrTooManyWeights):
		return withInfo(codes.ResourceExhausted, "too_many_weights", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrTooManyHolds):
		return withInfo(codes.ResourceExhausted, "too_many_holds", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrTooLarge):
		return withInfo(codes.InvalidArgument, "too_large", err.Error()+": split the request or use smaller payloads", nil)
	case errors.Is(err, nodeerror.ErrNoMember):
		return withInfo(codes.NotFound, "no_such_member", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrMemberExists):
		return withInfo(codes.AlreadyExists, "member_exists", err.Error(), runningMember(err))
	case errors.Is(err, nodeerror.ErrTooOld), errors.Is(err, task.ErrNewerLevel):
		return withInfo(codes.FailedPrecondition, "too_old", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrLevel): // retryable, because the feature level may rise soon
		return withInfo(codes.Unavailable, "feature_level", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrBadBackup):
		return withInfo(codes.InvalidArgument, "bad_backup", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrMajority):
		return withInfo(codes.FailedPrecondition, "majority", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrRefused):
		return withInfo(codes.FailedPrecondition, "refused", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrStopped):
		return withInfo(codes.Unavailable, "stopping", ErrStopping.Error(), nil)
	case errors.Is(err, context.DeadlineExceeded):
		return withInfo(codes.DeadlineExceeded, "deadline", "the deadline passed before the request completed", nil)
	case errors.Is(err, context.Canceled):
		return withInfo(codes.Canceled, "cancelled", "the client cancelled the request before it completed", nil)
	}
	if s, ok := status.FromError(err); ok { // an error from gRPC itself, such as a broken stream
		return s
	}
	return withInfo(codes.Internal, "internal", "internal error: "+err.Error(), nil)
}

func taskStatus(e *Task) *status.Status {
	c := codeStatus[e.Code]
	meta := map[string]string{}
	if e.ID != 0 {
		meta["task_id"] = e.ID.String()
	}
	if e.State != task.None {
		meta["state"] = e.State.String()
	}
	return withInfo(c.code, c.reason, e.Error(), meta)
}

const reasonQuota = "quota_exceeded"

// quotaStatus converts the refusal by a quota. Only the limits that a client can wait for have a
// retry delay, because clients retry those automatically. They share their reasons with the
// corresponding limits of tokens and of the cluster.
func quotaStatus(e *task.QuotaError) *status.Status {
	meta := map[string]string{"quota": e.Pattern, "limit": string(e.Limit)}
	if e.Limit == task.LimitRate || e.RetryAfter > 0 {
		return withRetry(withInfo(codes.ResourceExhausted, "rate_limited", e.Error(), meta), e.RetryAfter)
	}
	meta["used"], meta["max"] = strconv.FormatUint(e.Used, 10), strconv.FormatUint(e.Max, 10)
	if e.Limit == task.LimitSessions {
		return withRetry(withInfo(codes.ResourceExhausted, "too_many_sessions", e.Error(), meta), retryNoMemory)
	}
	return withInfo(codes.ResourceExhausted, reasonQuota, e.Error(), meta)
}

// scheduleStatus converts a schedule error to a status.
func scheduleStatus(e *Schedule) *status.Status {
	c := codeStatus[e.Code]
	meta := map[string]string{"schedule": e.Name}
	if e.ID != 0 {
		meta["task_id"] = e.ID.String()
	}
	return withInfo(c.code, c.reason, e.Error(), meta)
}

// status returns the status code and reason of an import error.
func (e *Import) status() codeReason {
	if errors.Is(e.Code, ErrWasFinished) {
		return codeReason{codes.FailedPrecondition, "finished"}
	}
	var code task.Code
	_ = errors.As(e.Code, &code) // any other error is a task.Code
	return codeStatus[code]
}

// graphStatus returns the status of the wrapped error, with the ref of the graph's task added.
func graphStatus(e *InGraph) *status.Status {
	s := Status(e.Err)
	meta := map[string]string{"ref": e.Ref}
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetMetadata()["task_id"] != "" {
			meta["task_id"] = info.GetMetadata()["task_id"]
		}
	}
	return withInfo(s.Code(), Reason(s), e.Error(), meta)
}

// maxMessage limits the text of a status. Errors may quote their input, and gRPC copies the text
// several times into a header.
const maxMessage = 4 << 10

func withInfo(c codes.Code, reason, text string, meta map[string]string) *status.Status {
	if len(text) > maxMessage { // the remedy is usually at the end
		text = strings.ToValidUTF8(text[:maxMessage/2]+"…"+text[len(text)-maxMessage/2:], "")
	}
	return withDetail(status.New(c, text), &errdetails.ErrorInfo{Reason: reason, Domain: errorDomain, Metadata: meta})
}

func withRetry(s *status.Status, after time.Duration) *status.Status {
	return withDetail(s, &errdetails.RetryInfo{RetryDelay: durationpb.New(after)})
}

func withDetail(s *status.Status, d protoadapt.MessageV1) *status.Status {
	detailed, err := s.WithDetails(d)
	if err != nil { // return the status without a detail that cannot be encoded
		return s
	}
	return detailed
}

// Part returns the status of one item of a request, or nil if err is nil.
func Part(err error) *pb.Status {
	s := Status(err)
	if s == nil {
		return nil
	}
	return &pb.Status{Code: int32(s.Code()), Message: s.Message(), Reason: Reason(s)}
}

// Reason returns the reason in the status's ErrorInfo, or "" if it has none.
func Reason(s *status.Status) string {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

// ErrLeaderReplaced ends a request that was forwarded to a leader that went silent and has a
// successor. Its detail tells clients to retry at the same member, because the next address in
// their list may be the former leader's.
var ErrLeaderReplaced = withInfo(codes.Unavailable, "unknown_outcome", "the leader was replaced, and the outcome of the request is unknown",
	map[string]string{"retry": "here"}).Err()

// hintedError adds the leader's API address to a NotLeaderError, which has only the Raft address.
type hintedError struct {
	error
	api string
}

func (e *hintedError) Unwrap() error { return e.error }

// WithLeader adds the leader's API address to a NotLeaderError, if it is known.
func WithLeader(err error, leaderAPI func() string) error {
	if other, ok := errors.AsType[*nodeerror.NotLeaderError](err); !ok || other.Leader == "" {
		return err
	}
	return &hintedError{err, leaderAPI()}
}

func leaderOf(err error) string {
	var hinted *hintedError
	if errors.As(err, &hinted) {
		return hinted.api
	}
	return ""
}

// LeaderTrailer returns metadata with the leader's API address, or nil if err does not have that
// address.
func LeaderTrailer(err error) metadata.MD {
	if api := leaderOf(err); api != "" {
		return metadata.Pairs(LeaderHeader, api)
	}
	return nil
}

// OfService reports whether a status code indicates a failure of the service rather than a mistake
// by the caller.
func OfService(c codes.Code) bool {
	switch c {
	case codes.Unknown, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Unimplemented, codes.Internal,
		codes.Unavailable, codes.DataLoss:
		return true
	}
	return false
}

// IsRefusal reports whether clients conclude from a non-nil error that nothing was applied under
// the request's ID or sequence.
func IsRefusal(err error) bool {
	s := Status(err)
	switch s.Code() {
	case codes.Canceled, codes.DeadlineExceeded, codes.Aborted, codes.Internal:
		return false
	}
	return Reason(s) != "unknown_outcome" && !errors.Is(err, ErrMixedUp)
}

// Log logs a failed request if its status indicates an internal error.
func Log(log *slog.Logger, method string, err error, s *status.Status) {
	if s.Code() == codes.Internal || s.Code() == codes.Unknown || s.Code() == codes.DataLoss {
		log.Error("request failed", "method", method, "error", err)
	}
}

// CodeName returns the name of a code as the gRPC documentation spells it, such as NOT_FOUND.
func CodeName(c codes.Code) string {
	if c == codes.Canceled { // only Go uses this spelling
		return "CANCELLED"
	}
	var b strings.Builder
	for i, r := range c.String() {
		if i > 0 && r >= 'A' && r <= 'Z' && c != codes.OK {
			b.WriteByte('_')
		}
		b.WriteRune(r)
	}
	return strings.ToUpper(b.String())
}
