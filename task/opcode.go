package task

// This file numbers the types of Command, and maps each number back to its type for decoding. In a
// log entry (entry.go), each command is stored as a frame:
//
//	opcode (1 byte) | length of the body (4 bytes, big-endian) | body
//
// The body is the output of Command.encode. A member cannot apply an entry with an opcode that it
// does not know, so a new command may be proposed only from the feature level that introduces it
// (level.go). "Add a command" in docs/ARCHITECTURE.md lists the steps.

// opcode identifies a command type in the log. Numbers are never reassigned, because old logs must
// still replay. 0 is not a valid opcode.
type opcode byte

// The opcodes. Each is named after its command type, which documents it. A new one takes the next
// number, and needs a row in commandTypes.
const (
	opEnqueue             opcode = 1
	opOpenProducer        opcode = 2
	opOpenSession         opcode = 3
	opCloseSession        opcode = 4
	opExpireSessions      opcode = 5
	opLease               opcode = 6
	opFinish              opcode = 7
	opProgress            opcode = 8
	opCancel              opcode = 9
	opRetry               opcode = 10
	opDelete              opcode = 11
	opDeleteFinished      opcode = 12
	opReset               opcode = 13
	opReschedule          opcode = 14
	opMove                opcode = 15
	opSetQueue            opcode = 16
	opSetQueueMode        opcode = 17
	opPurgeQueue          opcode = 18
	opTick                opcode = 19
	opRequest             opcode = 20
	opMarkSilent          opcode = 21
	opChecksum            opcode = 22
	opRaiseFeatureLevel   opcode = 23
	opPutSchedule         opcode = 24
	opDeleteSchedule      opcode = 25
	opSetSchedulePaused   opcode = 26
	opTriggerSchedule     opcode = 27
	opBackfillSchedule    opcode = 28
	opFireSchedules       opcode = 29
	opStartOperation      opcode = 30
	opStepOperation       opcode = 31
	opAbortOperation      opcode = 32
	opEnqueueGraph        opcode = 33
	opCancelWorkflow      opcode = 34
	opCreateBatch         opcode = 35
	opCloseBatch          opcode = 36
	opCancelBatch         opcode = 37
	opImportTasks         opcode = 38
	opNoteArchived        opcode = 39
	opResumeCluster       opcode = 40
	opDrainSession        opcode = 41
	opInstallImage        opcode = 42
	opResetQuiet          opcode = 43
	opAdvanceCounters     opcode = 44
	opDeleteQueue         opcode = 45
	opPutDocument         opcode = 46
	opDeleteDocument      opcode = 47
	opAudited             opcode = 48
	opReplace             opcode = 49
	opEvictFinished       opcode = 50
	opCorrect             opcode = 51
	opLimitErrorDetail    opcode = 52
	opWriteJournal        opcode = 53
	opSignal              opcode = 54
	opRewind              opcode = 55
	opAuditGroup          opcode = 56
	opRewindTime          opcode = 57
	opStepRewindTime      opcode = 58
	opNoteDelay           opcode = 59
	opRecordStarts        opcode = 60
	opCompleteStep        opcode = 61
	opAcknowledgeSchedule opcode = 62
	opHoldTasks           opcode = 63
	opLiftHold            opcode = 64
	opSetKeyLimits        opcode = 65
	opRecordRenewer       opcode = 66
	opCutErrors           opcode = 67
	opRetimeSchedules     opcode = 68

	// opcodeEnd is one more than the last opcode, provided that the numbers have no gaps. It is
	// not stored.
	opcodeEnd opcode = iota + 1
)

// opTail is not a command. It wraps a command that has a tail, the optional fields that were added
// after its encoding was released (tail.go):
//
//	opTail | length | the command's own frame | tail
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
	opCutErrors:           func() Command { return new(CutErrors) },
	opRetimeSchedules:     func() Command { return new(RetimeSchedules) },
}

// newCommand returns an empty command, or nil for an unknown opcode.
func newCommand(op opcode) Command {
	if op >= opcodeEnd || commandTypes[op] == nil {
		return nil
	}
	return commandTypes[op]()
}
