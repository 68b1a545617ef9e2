package message

import (
	"strings"
	"unicode"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// AuditAction identifies what an audit record is about, such as "purge queue". Records store it, so
// the action of a method must never change.
type AuditAction string

// MethodAction returns the action of a gRPC method, which is its name in lowercase words.
func MethodAction(fullName string) AuditAction {
	var words strings.Builder
	for i, r := range fullName[strings.LastIndexByte(fullName, '/')+1:] {
		if unicode.IsUpper(r) && i > 0 {
			words.WriteByte(' ')
		}
		words.WriteRune(unicode.ToLower(r))
	}
	return AuditAction(words.String())
}

// With returns the action of a request whose own field selects what it does, such as the delete of
// a bulk operation.
func (a AuditAction) With(name string) AuditAction { return a + " " + AuditAction(name) }

// OperationAction returns the action of a request that starts a bulk operation.
func OperationAction(action pb.Operation_Action) AuditAction {
	return MethodAction(pb.OperationService_StartOperation_FullMethodName).With(action.String())
}

// auditEffect is what an action does to tasks.
type auditEffect struct {
	counts     bool // its record counts the changed tasks
	removes    bool // it can remove live tasks
	wholeQueue bool // it concerns one queue, which is its target
	operation  bool // it starts a bulk operation
}

// auditEffects omits the actions that have none of the effects.
var auditEffects = map[AuditAction]auditEffect{
	MethodAction(pb.TaskService_RetryTasks_FullMethodName):         {counts: true},
	MethodAction(pb.TaskService_CorrectTasks_FullMethodName):       {counts: true},
	MethodAction(pb.TaskService_EditTasks_FullMethodName):          {counts: true},
	MethodAction(pb.TaskService_MoveTasks_FullMethodName):          {counts: true},
	MethodAction(pb.TaskService_ResetTasks_FullMethodName):         {counts: true},
	MethodAction(pb.TaskService_ImportTasks_FullMethodName):        {counts: true},
	MethodAction(pb.TaskService_CancelTasks_FullMethodName):        {counts: true, removes: true},
	MethodAction(pb.TaskService_DeleteTasks_FullMethodName):        {counts: true, removes: true},
	MethodAction(pb.WorkflowService_CancelWorkflow_FullMethodName): {counts: true, removes: true},
	MethodAction(pb.BatchService_CancelBatch_FullMethodName):       {counts: true, removes: true},
	MethodAction(pb.QueueService_PurgeQueue_FullMethodName):        {counts: true, removes: true, wholeQueue: true},
	MethodAction(pb.QueueService_DeleteQueue_FullMethodName):       {removes: true, wholeQueue: true},
	OperationAction(pb.Operation_retry):                            {operation: true},
	OperationAction(pb.Operation_cancel):                           {removes: true, operation: true},
	OperationAction(pb.Operation_delete):                           {removes: true, operation: true},
}

// CountsTasks reports whether the count in the action's record is a number of tasks. Any other
// action has 1, or 0 if it is no command, however much it changes.
func (a AuditAction) CountsTasks() bool { return auditEffects[a].counts }

// RemovesTasks reports whether the action can remove live tasks.
func (a AuditAction) RemovesTasks() bool { return auditEffects[a].removes }

// RemovesFromOneQueue reports whether the action removes tasks only from the queue that is its
// target.
func (a AuditAction) RemovesFromOneQueue() bool { return auditEffects[a].wholeQueue }

// StartsOperation reports whether the action starts a bulk operation.
func (a AuditAction) StartsOperation() bool { return auditEffects[a].operation }
