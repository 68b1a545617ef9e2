package task

import "slices"

// LevelOf returns the lowest feature level at which a command may be proposed. Older versions would reject the command or ignore some of
// its fields.
func LevelOf(c Command) uint32 {
	switch c := c.(type) {
	case *MarkSilent:
		return LevelMarkSilent
	case *LimitErrorDetail:
		if c.Quota != 0 {
			return LevelQuotas
		}
		return levelErrorDetail
	case *NoteDelay:
		return LevelQuotaDelays
	case *Checksum:
		return LevelChecksum
	case *Request:
		return max(LevelOf(c.Command), ownerLevel(c.Owner))
	case *OpenProducer:
		return ownerLevel(c.Owner)
	case *RecordRenewer:
		return LevelSessionRenewers
	case *RecordStarts:
		return LevelSessionTerms
	case *OpenSession:
		if c.TTL != 0 || c.Local {
			return LevelSessionTerms
		}
		if c.usesQueuePatterns() {
			return levelQueuePatterns
		}
	case *InstallImage:
		if c.Adopt.Sequence != 0 {
			return levelAdoption
		}
		return LevelFeatures
	case *RewindTime, *StepRewindTime:
		return LevelRewindTime
	case *HoldTasks, *LiftHold, *SetKeyLimits:
		return LevelHolds
	case *DeleteQueue:
		return levelDeleteQueue
	case *PutDocument, *DeleteDocument:
		return levelDocuments
	case *Audited:
		return max(LevelAudit, c.Note.level(), LevelOf(c.Command))
	case *AuditGroup:
		return max(LevelAuditGroup, c.Note.level())
	case *Replace:
		return LevelReplace
	case *Correct:
		return LevelCorrectInPlace
	case *PutSchedule:
		return c.level()
	case *AcknowledgeSchedule:
		return levelScheduleNotes
	case *TriggerSchedule, *BackfillSchedule, *FireSchedules:
		return levelOfTicks(c)
	case *EnqueueGraph:
		return max(LevelFeatures, levelOf(c.Tasks))
	case *WriteJournal:
		return c.level()
	case *Signal:
		return stepLevel(c.isMessage())
	case *Rewind:
		return stepLevel(c.Only)
	case *CompleteStep:
		return LevelStepRepairs
	case *Cancel:
		if c.Grace != 0 {
			return LevelStepRules
		}
	case *Finish:
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.missesSteps() || o.Hold != nil }) {
			return max(LevelStepRepairs, LevelHolds)
		}
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.UsedSteps }) {
			return LevelKnownSteps
		}
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.Kind == OutcomeLost }) {
			return LevelLostLeases
		}
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.isUnreached() }) {
			return LevelUnreached
		}
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.Shielded }) {
			return LevelStepRules
		}
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.Kind == OutcomeSuspend }) {
			return LevelSteps
		}
		if slices.ContainsFunc(c.Outcomes, func(o Outcome) bool { return o.Kind == OutcomeCrash }) {
			return LevelCrashOutcome
		}
	case *EvictFinished:
		return LevelEviction
	case *CreateBatch:
		level := LevelFeatures
		if !c.Owner.isZero() {
			level = LevelBatchOwner
		}
		for _, t := range c.Callbacks {
			if t != nil {
				level = max(level, t.level())
			}
		}
		return level
	case *ImportTasks:
		level := LevelFeatures
		for i := range c.Tasks {
			level = max(level, c.Tasks[i].level(), c.Tasks[i].counterLevel(), c.Tasks[i].errorLevel())
		}
		return level
	case *SetSchedulePaused:
		if c.Revision != 0 {
			return LevelScheduleRevision
		}
		return LevelFeatures
	case *StartOperation:
		return max(c.Plan.level(), teamLevel(c.Team))
	case *DeleteSchedule,
		*StepOperation, *AbortOperation, *CancelWorkflow, *CloseBatch, *CancelBatch, *NoteArchived, *ResumeCluster, *DrainSession, *ResetQuiet:
		return LevelFeatures
	case *AdvanceCounters:
		return c.level()
	case *Enqueue:
		if c.Digest != 0 {
			return LevelEnqueueDigest
		}
		return max(levelOf(c.Tasks), ownerLevel(c.Owner))
	case *SetQueue:
		if c.Fields&fieldsLevel3 != 0 || len(c.Settings.appendTags(nil)) > 0 {
			return LevelFeatures
		}
	}
	return BaseLevel
}

// usesQueuePatterns reports whether the command requires levelQueuePatterns.
func (c *OpenSession) usesQueuePatterns() bool {
	return slices.ContainsFunc(c.Queues, func(q QueueWeight) bool { return q.MaxRunning > 0 || IsPattern(q.Queue) })
}

func levelOf(tasks []NewTask) uint32 {
	level := BaseLevel
	for i := range tasks {
		level = max(level, tasks[i].level())
	}
	return level
}

// level returns the lowest feature level that supports all of t's options.
func (t *NewTask) level() uint32 {
	switch {
	case t.outside:
		return levelOutsideTasks
	case t.usesStepRepairs():
		return LevelStepRepairs
	case slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.Attempt != 0 }):
		return LevelStepAttempts
	case slices.ContainsFunc(t.Steps, func(e JournalEntry) bool { return e.Run }):
		return LevelRun
	case t.usesStepRules():
		return LevelStepRules
	case len(t.Steps) > 0 || t.SpawnedBy != 0 || t.AddedBy != (LeaseRef{}):
		return LevelSteps
	case t.Ordered:
		return levelOrderedKeys
	case t.usesLevelFeatures():
		return LevelFeatures
	}
	return BaseLevel
}

// usesLevelFeatures reports whether t has an option that requires LevelFeatures.
func (t *NewTask) usesLevelFeatures() bool {
	return t.SingletonKey != "" || t.StickyKey != "" || len(t.Require) > 0 || t.UniqueMode == UniqueDebounce || t.Batch != 0 || t.usesGraph()
}
