package task

// opcode identifies a command type in the log. Numbers are never reassigned.
type opcode byte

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
)

func (*Enqueue) opcode() opcode           { return opEnqueue }
func (*OpenProducer) opcode() opcode      { return opOpenProducer }
func (*OpenSession) opcode() opcode       { return opOpenSession }
func (*CloseSession) opcode() opcode      { return opCloseSession }
func (*ExpireSessions) opcode() opcode    { return opExpireSessions }
func (*Lease) opcode() opcode             { return opLease }
func (*Finish) opcode() opcode            { return opFinish }
func (*Progress) opcode() opcode          { return opProgress }
func (*Cancel) opcode() opcode            { return opCancel }
func (*Retry) opcode() opcode             { return opRetry }
func (*Delete) opcode() opcode            { return opDelete }
func (*DeleteFinished) opcode() opcode    { return opDeleteFinished }
func (*Reset) opcode() opcode             { return opReset }
func (*Reschedule) opcode() opcode        { return opReschedule }
func (*Move) opcode() opcode              { return opMove }
func (*SetQueue) opcode() opcode          { return opSetQueue }
func (*SetQueueMode) opcode() opcode      { return opSetQueueMode }
func (*PurgeQueue) opcode() opcode        { return opPurgeQueue }
func (*Tick) opcode() opcode              { return opTick }
func (*Request) opcode() opcode           { return opRequest }
func (*MarkSilent) opcode() opcode        { return opMarkSilent }
func (*Checksum) opcode() opcode          { return opChecksum }
func (*RaiseFeatureLevel) opcode() opcode { return opRaiseFeatureLevel }
func (*PutSchedule) opcode() opcode       { return opPutSchedule }
func (*DeleteSchedule) opcode() opcode    { return opDeleteSchedule }
func (*SetSchedulePaused) opcode() opcode { return opSetSchedulePaused }
func (*TriggerSchedule) opcode() opcode   { return opTriggerSchedule }
func (*BackfillSchedule) opcode() opcode  { return opBackfillSchedule }
func (*FireSchedules) opcode() opcode     { return opFireSchedules }
func (*StartOperation) opcode() opcode    { return opStartOperation }
func (*StepOperation) opcode() opcode     { return opStepOperation }
func (*AbortOperation) opcode() opcode    { return opAbortOperation }
func (*EnqueueGraph) opcode() opcode      { return opEnqueueGraph }
func (*CancelWorkflow) opcode() opcode    { return opCancelWorkflow }
func (*CreateBatch) opcode() opcode       { return opCreateBatch }
func (*CloseBatch) opcode() opcode        { return opCloseBatch }
func (*CancelBatch) opcode() opcode       { return opCancelBatch }
func (*ImportTasks) opcode() opcode       { return opImportTasks }
func (*NoteArchived) opcode() opcode      { return opNoteArchived }
func (*ResumeCluster) opcode() opcode     { return opResumeCluster }
func (*DrainSession) opcode() opcode      { return opDrainSession }
func (*InstallImage) opcode() opcode      { return opInstallImage }
func (*ResetQuiet) opcode() opcode        { return opResetQuiet }
func (*AdvanceCounters) opcode() opcode   { return opAdvanceCounters }
func (*LimitErrorDetail) opcode() opcode  { return opLimitErrorDetail }
func (*DeleteQueue) opcode() opcode       { return opDeleteQueue }
func (*PutDocument) opcode() opcode       { return opPutDocument }
func (*DeleteDocument) opcode() opcode    { return opDeleteDocument }
func (*Audited) opcode() opcode           { return opAudited }
func (*Correct) opcode() opcode           { return opCorrect }
func (*Replace) opcode() opcode           { return opReplace }
func (*EvictFinished) opcode() opcode     { return opEvictFinished }
func (*WriteJournal) opcode() opcode      { return opWriteJournal }
func (*RewindTime) opcode() opcode        { return opRewindTime }
func (*StepRewindTime) opcode() opcode    { return opStepRewindTime }
func (*Signal) opcode() opcode            { return opSignal }
func (*Rewind) opcode() opcode            { return opRewind }
func (*AuditGroup) opcode() opcode        { return opAuditGroup }
func (*NoteDelay) opcode() opcode         { return opNoteDelay }
func (*RecordRenewer) opcode() opcode     { return opRecordRenewer }
func (*RecordStarts) opcode() opcode      { return opRecordStarts }
func (*CompleteStep) opcode() opcode      { return opCompleteStep }
func (*HoldTasks) opcode() opcode         { return opHoldTasks }
func (*LiftHold) opcode() opcode          { return opLiftHold }
func (*SetKeyLimits) opcode() opcode      { return opSetKeyLimits }

func (*AcknowledgeSchedule) opcode() opcode { return opAcknowledgeSchedule }

// newCommand returns an empty command to decode into, or nil for an unknown opcode.
func newCommand(op opcode) decodable {
	switch op {
	case opEnqueue:
		return new(Enqueue)
	case opOpenProducer:
		return new(OpenProducer)
	case opOpenSession:
		return new(OpenSession)
	case opCloseSession:
		return new(CloseSession)
	case opExpireSessions:
		return new(ExpireSessions)
	case opLease:
		return new(Lease)
	case opFinish:
		return new(Finish)
	case opProgress:
		return new(Progress)
	case opCancel:
		return new(Cancel)
	case opRetry:
		return new(Retry)
	case opDelete:
		return new(Delete)
	case opDeleteFinished:
		return new(DeleteFinished)
	case opReset:
		return new(Reset)
	case opReschedule:
		return new(Reschedule)
	case opMove:
		return new(Move)
	case opSetQueue:
		return new(SetQueue)
	case opSetQueueMode:
		return new(SetQueueMode)
	case opHoldTasks:
		return new(HoldTasks)
	case opLiftHold:
		return new(LiftHold)
	case opSetKeyLimits:
		return new(SetKeyLimits)
	case opPurgeQueue:
		return new(PurgeQueue)
	case opTick:
		return new(Tick)
	case opRequest:
		return new(Request)
	case opMarkSilent:
		return new(MarkSilent)
	case opChecksum:
		return new(Checksum)
	case opRaiseFeatureLevel:
		return new(RaiseFeatureLevel)
	case opPutSchedule:
		return new(PutSchedule)
	case opDeleteSchedule:
		return new(DeleteSchedule)
	case opSetSchedulePaused:
		return new(SetSchedulePaused)
	case opTriggerSchedule:
		return new(TriggerSchedule)
	case opBackfillSchedule:
		return new(BackfillSchedule)
	case opFireSchedules:
		return new(FireSchedules)
	case opStartOperation:
		return new(StartOperation)
	case opStepOperation:
		return new(StepOperation)
	case opAbortOperation:
		return new(AbortOperation)
	case opEnqueueGraph:
		return new(EnqueueGraph)
	case opCancelWorkflow:
		return new(CancelWorkflow)
	case opCreateBatch:
		return new(CreateBatch)
	case opCloseBatch:
		return new(CloseBatch)
	case opCancelBatch:
		return new(CancelBatch)
	case opImportTasks:
		return new(ImportTasks)
	case opNoteArchived:
		return new(NoteArchived)
	case opResumeCluster:
		return new(ResumeCluster)
	case opDrainSession:
		return new(DrainSession)
	case opResetQuiet:
		return new(ResetQuiet)
	case opInstallImage:
		return new(InstallImage)
	case opAdvanceCounters:
		return new(AdvanceCounters)
	case opLimitErrorDetail:
		return new(LimitErrorDetail)
	case opDeleteQueue:
		return new(DeleteQueue)
	case opPutDocument:
		return new(PutDocument)
	case opDeleteDocument:
		return new(DeleteDocument)
	case opEvictFinished:
		return new(EvictFinished)
	case opAudited:
		return new(Audited)
	case opCorrect:
		return new(Correct)
	case opReplace:
		return new(Replace)
	case opWriteJournal:
		return new(WriteJournal)
	case opRewindTime:
		return new(RewindTime)
	case opStepRewindTime:
		return new(StepRewindTime)
	case opRecordRenewer:
		return new(RecordRenewer)
	case opRecordStarts:
		return new(RecordStarts)
	case opNoteDelay:
		return new(NoteDelay)
	case opSignal:
		return new(Signal)
	case opRewind:
		return new(Rewind)
	case opAcknowledgeSchedule:
		return new(AcknowledgeSchedule)
	case opCompleteStep:
		return new(CompleteStep)
	case opAuditGroup:
		return new(AuditGroup)
	}
	return nil
}

// decodable is a command that can be decoded.
type decodable interface {
	Command
	decode(r *reader)
}
