package task

// opcode identifies a command type in the log. Numbers are never reassigned.
type opcode byte

// A new opcode goes directly before opcodeEnd, and needs a row in commandTypes.
const (
	opEnqueue opcode = iota + 1
	opOpenProducer
	opOpenSession
	opCloseSession
	opExpireSessions
	opLease
	opFinish
	opProgress
	opCancel
	opRetry
	opDelete
	opDeleteFinished
	opReset
	opReschedule
	opMove
	opSetQueue
	opSetQueueMode
	opPurgeQueue
	opTick
	opRequest
	opMarkSilent
	opChecksum
	opRaiseFeatureLevel
	opPutSchedule
	opDeleteSchedule
	opSetSchedulePaused
	opTriggerSchedule
	opBackfillSchedule
	opFireSchedules
	opStartOperation
	opStepOperation
	opAbortOperation
	opEnqueueGraph
	opCancelWorkflow
	opCreateBatch
	opCloseBatch
	opCancelBatch
	opImportTasks
	opNoteArchived
	opResumeCluster
	opDrainSession
	opInstallImage
	opResetQuiet
	opAdvanceCounters
	opDeleteQueue
	opPutDocument
	opDeleteDocument
	opAudited
	opReplace
	opEvictFinished
	opCorrect
	opLimitErrorDetail
	opWriteJournal
	opSignal
	opRewind
	opAuditGroup
	opRewindTime
	opStepRewindTime
	opNoteDelay
	opRecordStarts
	opCompleteStep
	opAcknowledgeSchedule
	opHoldTasks
	opLiftHold
	opSetKeyLimits
	opRecordRenewer

	opcodeEnd
)

// opTail is not a command. Its frame holds the frame of a tailed command, followed by that
// command's tail.
const opTail opcode = 255

// commandTypes has, for each opcode, a function that returns an empty command to decode into.
var commandTypes = [opcodeEnd]func() Command{
	opEnqueue:             func() Command { return new(Enqueue) },
	opOpenProducer:        func() Command { return new(OpenProducer) },
	opOpenSession:         func() Command { return new(OpenSession) },
	opCloseSession:        func() Command { return new(CloseSession) },
	opExpireSessions:      func() Command { return new(ExpireSessions) },
	opLease:               func() Command { return new(Lease) },
	opFinish:              func() Command { return new(Finish) },
	opProgress:            func() Command { return new(Progress) },
	opCancel:              func() Command { return new(Cancel) },
	opRetry:               func() Command { return new(Retry) },
	opDelete:              func() Command { return new(Delete) },
	opDeleteFinished:      func() Command { return new(DeleteFinished) },
	opReset:               func() Command { return new(Reset) },
	opReschedule:          func() Command { return new(Reschedule) },
	opMove:                func() Command { return new(Move) },
	opSetQueue:            func() Command { return new(SetQueue) },
	opSetQueueMode:        func() Command { return new(SetQueueMode) },
	opPurgeQueue:          func() Command { return new(PurgeQueue) },
	opTick:                func() Command { return new(Tick) },
	opRequest:             func() Command { return new(Request) },
	opMarkSilent:          func() Command { return new(MarkSilent) },
	opChecksum:            func() Command { return new(Checksum) },
	opRaiseFeatureLevel:   func() Command { return new(RaiseFeatureLevel) },
	opPutSchedule:         func() Command { return new(PutSchedule) },
	opDeleteSchedule:      func() Command { return new(DeleteSchedule) },
	opSetSchedulePaused:   func() Command { return new(SetSchedulePaused) },
	opTriggerSchedule:     func() Command { return new(TriggerSchedule) },
	opBackfillSchedule:    func() Command { return new(BackfillSchedule) },
	opFireSchedules:       func() Command { return new(FireSchedules) },
	opStartOperation:      func() Command { return new(StartOperation) },
	opStepOperation:       func() Command { return new(StepOperation) },
	opAbortOperation:      func() Command { return new(AbortOperation) },
	opEnqueueGraph:        func() Command { return new(EnqueueGraph) },
	opCancelWorkflow:      func() Command { return new(CancelWorkflow) },
	opCreateBatch:         func() Command { return new(CreateBatch) },
	opCloseBatch:          func() Command { return new(CloseBatch) },
	opCancelBatch:         func() Command { return new(CancelBatch) },
	opImportTasks:         func() Command { return new(ImportTasks) },
	opNoteArchived:        func() Command { return new(NoteArchived) },
	opResumeCluster:       func() Command { return new(ResumeCluster) },
	opDrainSession:        func() Command { return new(DrainSession) },
	opInstallImage:        func() Command { return new(InstallImage) },
	opResetQuiet:          func() Command { return new(ResetQuiet) },
	opAdvanceCounters:     func() Command { return new(AdvanceCounters) },
	opDeleteQueue:         func() Command { return new(DeleteQueue) },
	opPutDocument:         func() Command { return new(PutDocument) },
	opDeleteDocument:      func() Command { return new(DeleteDocument) },
	opAudited:             func() Command { return new(Audited) },
	opReplace:             func() Command { return new(Replace) },
	opEvictFinished:       func() Command { return new(EvictFinished) },
	opCorrect:             func() Command { return new(Correct) },
	opLimitErrorDetail:    func() Command { return new(LimitErrorDetail) },
	opWriteJournal:        func() Command { return new(WriteJournal) },
	opSignal:              func() Command { return new(Signal) },
	opRewind:              func() Command { return new(Rewind) },
	opAuditGroup:          func() Command { return new(AuditGroup) },
	opRewindTime:          func() Command { return new(RewindTime) },
	opStepRewindTime:      func() Command { return new(StepRewindTime) },
	opNoteDelay:           func() Command { return new(NoteDelay) },
	opRecordStarts:        func() Command { return new(RecordStarts) },
	opCompleteStep:        func() Command { return new(CompleteStep) },
	opAcknowledgeSchedule: func() Command { return new(AcknowledgeSchedule) },
	opHoldTasks:           func() Command { return new(HoldTasks) },
	opLiftHold:            func() Command { return new(LiftHold) },
	opSetKeyLimits:        func() Command { return new(SetKeyLimits) },
	opRecordRenewer:       func() Command { return new(RecordRenewer) },
}

// newCommand returns an empty command, or nil for an unknown opcode.
func newCommand(op opcode) Command {
	if op >= opcodeEnd || commandTypes[op] == nil {
		return nil
	}
	return commandTypes[op]()
}
