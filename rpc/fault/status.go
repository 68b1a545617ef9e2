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

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/base/nodeerror"
	"github.com/rowlock/rowlock/internal/base/protocol"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Handlers return plain errors. Only this file converts them to gRPC statuses.
//
// Besides its code and text, a status has a machine-readable reason in an ErrorInfo, and may have a
// RetryInfo with the delay before a retry. Status selects them by the type of the error, or else by
// the sentinel error that it wraps.

// LeaderHeader is the metadata key for the leader's API address, if it is known. It is sent as a
// header when a request was forwarded, and as a trailer when a request failed with not_leader. That
// error's ErrorInfo also has the address, as "leader".
const LeaderHeader = "rowlock-leader"

// Retry delays for errors from lower layers.
const (
	overloadedRetryDelay = 50 * time.Millisecond
	noSpaceRetryDelay    = 5 * time.Second
	noMemoryRetryDelay   = 5 * time.Second
	followUpRetryDelay   = time.Second
)

// These texts are appended to errors from lower layers, to name the limit and the remedy.
const (
	adviceOverloaded = " (limit 8 to 64 MiB, depending on --memory-limit, or 262,144 commands): retry later, or send fewer requests at once"
	adviceNoSpace    = " (limit --min-free): free disk space or shorten retention; see 'rowlock doctor'"
)

// codeReason is a status code and its machine-readable reason.
type codeReason struct {
	code   codes.Code
	reason string
}

// statusByCode maps each state machine error to its status code and reason.
var statusByCode = map[task.Code]codeReason{
	task.UniqueTaken:       {codes.AlreadyExists, "unique_taken"},
	task.RequestIDUsed:     {codes.AlreadyExists, "request_id_used"},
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
	task.AlreadyExists:     {codes.FailedPrecondition, "changed_meanwhile"},
	task.DocumentsFull:     {codes.ResourceExhausted, "documents_full"},
	task.JournalFull:       {codes.ResourceExhausted, "journal_full"},
	task.SignalTooLate:     {codes.FailedPrecondition, "signal_too_late"},
	task.SignalReceived:    {codes.FailedPrecondition, "signal_received"},
	task.KeyOutdated:       {codes.FailedPrecondition, "outdated"},
	task.JournalChanged:    {codes.FailedPrecondition, "journal_changed"},
	task.MailboxFull:       {codes.ResourceExhausted, "mailbox_full"},
	task.NoSuchStep:        {codes.NotFound, "no_such_step"},
	task.StepNotFailing:    {codes.FailedPrecondition, "step_not_failing"},
	task.FailureHandled:    {codes.FailedPrecondition, "failure_handled"},
	task.TaskSuspended:     {codes.FailedPrecondition, "wrong_state"},
	task.SchedulePaused:    {codes.FailedPrecondition, "schedule_paused"},
	task.TickRanEarly:      {codes.FailedPrecondition, "tick_ran_early"},
	// TimeRewinding is converted to nodeerror.ErrOverloaded before it reaches a caller, so this
	// entry is only a fallback.
	task.TimeRewinding: {codes.FailedPrecondition, "wrong_state"},
	task.ScheduleEnded: {codes.FailedPrecondition, "schedule_ended"},
}

// Status converts an error to the status that callers receive. It returns nil for nil.
func Status(err error) *status.Status {
	if err == nil {
		return nil
	}
	if s := typedStatus(err); s != nil {
		return s
	}
	if s := sentinelStatus(err); s != nil {
		return s
	}
	if s, ok := status.FromError(err); ok { // an error from gRPC itself, such as a broken stream
		return s
	}
	return withInfo(codes.Internal, "internal", "internal error: "+err.Error(), nil)
}

// typedStatus converts the errors that have a type of their own. It returns nil for any other
// error.
//
// One error can match several types, because it may wrap an error of another type. The wrapping
// type adds details, so it must be tested first.
func typedStatus(err error) *status.Status {
	if inGraph, ok := errors.AsType[*InGraph](err); ok {
		return graphStatus(inGraph)
	}
	if own, ok := errors.AsType[*Error](err); ok {
		s := withInfo(own.code, own.Reason, own.text, nil)
		if own.after > 0 {
			s = withRetry(s, own.after)
		}
		return s
	}
	if onQuota, ok := errors.AsType[*task.QuotaError](err); ok {
		return quotaStatus(onQuota)
	}
	if onImport, ok := errors.AsType[*Import](err); ok {
		mapped := onImport.status()
		return withInfo(mapped.code, mapped.reason, onImport.Error(), nil)
	}
	if onTask, ok := errors.AsType[*Task](err); ok {
		return taskStatus(onTask)
	}
	if onSchedule, ok := errors.AsType[*Schedule](err); ok {
		return scheduleStatus(onSchedule)
	}
	if onOperation, ok := errors.AsType[*Operation](err); ok {
		meta := map[string]string{"state": onOperation.Op.GetState().String()}
		return withInfo(codes.FailedPrecondition, "wrong_state", onOperation.Error(), meta)
	}
	if onBatch, ok := errors.AsType[*Batch](err); ok {
		mapped := statusByCode[onBatch.Code]
		return withInfo(mapped.code, mapped.reason, onBatch.Error(), nil)
	}
	if code, ok := errors.AsType[task.Code](err); ok {
		mapped := statusByCode[code]
		return withInfo(mapped.code, mapped.reason, code.Error(), nil)
	}
	if notLeader, ok := errors.AsType[*nodeerror.NotLeaderError](err); ok {
		var meta map[string]string
		if api := leaderOf(err); api != "" {
			meta = map[string]string{"leader": api}
		}
		return withInfo(codes.Unavailable, "not_leader", notLeader.Error(), meta)
	}
	return nil
}

// sentinelStatus converts the sentinel errors of the node and of contexts. It returns nil for any
// other error.
func sentinelStatus(err error) *status.Status {
	switch {
	case errors.Is(err, nodeerror.ErrUnknownOutcome):
		return withInfo(codes.Unavailable, "unknown_outcome", err.Error(), nil)
	case errors.Is(err, task.ErrRestored):
		return withInfo(codes.FailedPrecondition, ReasonRestored, task.ErrRestored.Error(), nil)

	case errors.Is(err, nodeerror.ErrOverloaded):
		s := withInfo(codes.ResourceExhausted, "overloaded", err.Error()+adviceOverloaded, nil)
		return withRetry(s, overloadedRetryDelay)
	case errors.Is(err, nodeerror.ErrNoSpace):
		s := withInfo(codes.ResourceExhausted, "no_space", err.Error()+adviceNoSpace, nil)
		return withRetry(s, noSpaceRetryDelay)
	case errors.Is(err, nodeerror.ErrFollowUpWaits): // clients retry this reason, but not no_memory
		s := withInfo(codes.ResourceExhausted, "overloaded", err.Error(), nil)
		return withRetry(s, followUpRetryDelay)
	case errors.Is(err, nodeerror.ErrNoMemory):
		s := withInfo(codes.ResourceExhausted, "no_memory", err.Error(), nil)
		return withRetry(s, noMemoryRetryDelay)
	case errors.Is(err, nodeerror.ErrTooManySessions):
		s := withInfo(codes.ResourceExhausted, "too_many_sessions", err.Error(), nil)
		return withRetry(s, noMemoryRetryDelay)
	case errors.Is(err, nodeerror.ErrTooManyWeights):
		return withInfo(codes.ResourceExhausted, "too_many_weights", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrTooManyHolds):
		return withInfo(codes.ResourceExhausted, "too_many_holds", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrTooLarge):
		text := err.Error() + ": split the request or use smaller payloads"
		return withInfo(codes.InvalidArgument, "too_large", text, nil)

	case errors.Is(err, nodeerror.ErrNoMember):
		return withInfo(codes.NotFound, "no_such_member", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrMemberExists):
		return withInfo(codes.AlreadyExists, "member_exists", err.Error(), runningMember(err))
	case errors.Is(err, nodeerror.ErrTooOld), errors.Is(err, task.ErrNewerLevel):
		return withInfo(codes.FailedPrecondition, "too_old", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrLevel): // retryable, because the feature level may rise soon
		return withInfo(codes.Unavailable, protocol.ReasonFeatureLevel, err.Error(), nil)
	case errors.Is(err, nodeerror.ErrBadBackup):
		return withInfo(codes.InvalidArgument, "bad_backup", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrMajority):
		return withInfo(codes.FailedPrecondition, "majority", err.Error(), nil)
	case errors.Is(err, nodeerror.ErrRefused):
		return withInfo(codes.FailedPrecondition, "refused", err.Error(), nil)

	case errors.Is(err, nodeerror.ErrStopped):
		return withInfo(codes.Unavailable, "stopping", ErrStopping.Error(), nil)
	case errors.Is(err, context.DeadlineExceeded):
		const text = "the deadline passed before the request completed"
		return withInfo(codes.DeadlineExceeded, "deadline", text, nil)
	case errors.Is(err, context.Canceled):
		const text = "the client cancelled the request before it completed"
		return withInfo(codes.Canceled, "cancelled", text, nil)
	}
	return nil
}

// taskStatus converts an error about one task to a status.
func taskStatus(e *Task) *status.Status {
	mapped := statusByCode[e.Code]
	meta := map[string]string{}
	if e.ID != 0 {
		meta["task_id"] = e.ID.String()
	}
	if e.State != task.None {
		meta["state"] = e.State.String()
	}
	return withInfo(mapped.code, mapped.reason, e.Error(), meta)
}

const reasonQuota = "quota_exceeded"

// quotaStatus converts the error of a request that a quota refused.
//
// Clients automatically retry an error that has a retry delay, so a status gets a delay only if
// waiting can help, as with a rate or the number of sessions. These statuses have the reasons
// rate_limited and too_many_sessions, like the corresponding limits of access tokens and of the
// cluster. Any other limit has the reason quota_exceeded.
func quotaStatus(e *task.QuotaError) *status.Status {
	meta := map[string]string{"quota": e.Pattern, "limit": string(e.Limit)}
	if e.Limit == task.LimitRate || e.RetryAfter > 0 {
		s := withInfo(codes.ResourceExhausted, "rate_limited", e.Error(), meta)
		return withRetry(s, e.RetryAfter)
	}

	meta["used"] = strconv.FormatUint(e.Used, 10)
	meta["max"] = strconv.FormatUint(e.Max, 10)
	if e.Limit == task.LimitSessions {
		s := withInfo(codes.ResourceExhausted, "too_many_sessions", e.Error(), meta)
		return withRetry(s, noMemoryRetryDelay)
	}
	return withInfo(codes.ResourceExhausted, reasonQuota, e.Error(), meta)
}

// scheduleStatus converts a schedule error to a status.
func scheduleStatus(e *Schedule) *status.Status {
	mapped := statusByCode[e.Code]
	meta := map[string]string{"schedule": e.Name}
	if e.ID != 0 {
		meta["task_id"] = e.ID.String()
	}
	return withInfo(mapped.code, mapped.reason, e.Error(), meta)
}

// status returns the status code and reason of an import error.
func (e *Import) status() codeReason {
	if errors.Is(e.Code, ErrWasFinished) {
		return codeReason{codes.FailedPrecondition, "finished"}
	}
	code, _ := errors.AsType[task.Code](e.Code) // any other error is a task.Code
	return statusByCode[code]
}

// graphStatus returns the status of the wrapped error, with the ref of the graph's task added.
func graphStatus(e *InGraph) *status.Status {
	inner := Status(e.Err)
	meta := map[string]string{"ref": e.Ref}
	for _, detail := range inner.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetMetadata()["task_id"] != "" {
			meta["task_id"] = info.GetMetadata()["task_id"]
		}
	}
	return withInfo(inner.Code(), Reason(inner), e.Error(), meta)
}

// maxMessageBytes limits the text of a status. Errors may quote their input, and gRPC copies the text
// several times into a header.
const maxMessageBytes = 4 << 10

// withInfo returns a status with an ErrorInfo. It removes the middle of a text that is too long,
// because the remedy is usually at the end.
func withInfo(code codes.Code, reason, text string, meta map[string]string) *status.Status {
	if len(text) > maxMessageBytes {
		const half = maxMessageBytes / 2
		text = excerpt.Head(text, half) + "…" + excerpt.Tail(text, half)
	}
	info := &errdetails.ErrorInfo{Reason: reason, Domain: errorDomain, Metadata: meta}
	return withDetail(status.New(code, text), info)
}

func withRetry(s *status.Status, after time.Duration) *status.Status {
	return withDetail(s, &errdetails.RetryInfo{RetryDelay: durationpb.New(after)})
}

func withDetail(s *status.Status, detail protoadapt.MessageV1) *status.Status {
	detailed, err := s.WithDetails(detail)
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

// ErrLeaderReplaced ends a request that this member forwarded to a leader that then stopped
// responding and was replaced. The metadata retry=here tells clients to retry at this member. They
// would otherwise try the next address in their list, which may be the former leader's.
var ErrLeaderReplaced = withInfo(codes.Unavailable, "unknown_outcome",
	"the leader was replaced, and the outcome of the request is unknown",
	map[string]string{"retry": "here"}).Err()

// hintedError adds the leader's API address to a NotLeaderError, which has only the Raft address.
type hintedError struct {
	error
	leaderAPI string
}

func (e *hintedError) Unwrap() error { return e.error }

// WithLeader adds the leader's API address to a NotLeaderError, if it is known.
func WithLeader(err error, leaderAPI func() string) error {
	notLeader, ok := errors.AsType[*nodeerror.NotLeaderError](err)
	if !ok || notLeader.Leader == "" {
		return err
	}
	return &hintedError{err, leaderAPI()}
}

// leaderOf returns the address that WithLeader added to err, or "".
func leaderOf(err error) string {
	if hinted, ok := errors.AsType[*hintedError](err); ok {
		return hinted.leaderAPI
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
func OfService(code codes.Code) bool {
	switch code {
	case codes.Unknown, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Unimplemented,
		codes.Internal, codes.Unavailable, codes.DataLoss:
		return true
	}
	return false
}

// IsRefusal reports whether a non-nil error tells clients that their request was definitely not
// applied: nothing is recorded under its request ID or producer sequence number. It returns false
// for errors that leave the outcome unknown, such as a timeout.
func IsRefusal(err error) bool {
	s := Status(err)
	switch s.Code() {
	case codes.Canceled, codes.DeadlineExceeded, codes.Aborted, codes.Internal:
		return false
	}
	return Reason(s) != "unknown_outcome" && Reason(s) != "request_id_used"
}

// Log logs a failed request if its status indicates an internal error.
func Log(log *slog.Logger, method string, err error, s *status.Status) {
	if s.Code() == codes.Internal || s.Code() == codes.Unknown || s.Code() == codes.DataLoss {
		log.Error("request failed", "method", method, "error", err)
	}
}

// CodeName returns the name of a code as the gRPC documentation spells it, such as NOT_FOUND.
func CodeName(code codes.Code) string {
	if code == codes.Canceled { // only Go uses this spelling
		return "CANCELLED"
	}

	var name strings.Builder
	for i, r := range code.String() {
		startsWord := i > 0 && r >= 'A' && r <= 'Z'
		if startsWord && code != codes.OK {
			name.WriteByte('_')
		}
		name.WriteRune(r)
	}
	return strings.ToUpper(name.String())
}
