package task

import (
	"errors"
	"fmt"
	"slices"
)

// SupportedLevel is the highest feature level that this version knows. Every change of what Apply does, or of the formats of
// records and hash, raises it by one, and takes effect only from there on: all members of a cluster execute the log alike,
// whichever versions they run.
const SupportedLevel uint32 = 5

// BaseLevel is the first level: that of a state that says nothing of it.
const BaseLevel uint32 = 1

// The commands that came later, by the level from which on they may be proposed.
const (
	LevelMarkSilent uint32 = 2
	LevelChecksum   uint32 = 2
	// LevelFeatures is that of schedules, workflows, batches, limits and fair keys, bulk operations, quotas, dead letter queues and
	// debouncing.
	LevelFeatures uint32 = 3
	// LevelCorrected is level 4. Code compares against the named gates in level4.go.
	LevelCorrected uint32 = 4
	// level5 was released in 0.3.0 and is frozen. Each of its gates is declared beside the code that it guards.
	level5 uint32 = 5
)

// LevelOf is the feature level from which on a command may be proposed: an older version doesn't know it, or ignores what
// it says.
func LevelOf(c Command) uint32 {
	switch c := c.(type) {
	case *MarkSilent:
		return LevelMarkSilent
	case *LimitErrorDetail:
		return levelErrorDetail
	case *Checksum:
		return LevelChecksum
	case *Request:
		return max(LevelOf(c.Command), ownerLevel(c.Owner))
	case *OpenProducer:
		return ownerLevel(c.Owner)
	case *OpenSession:
		if c.isLater() {
			return levelQueuePatterns
		}
	case *InstallImage:
		if c.Adopt.Sequence != 0 {
			return levelAdoption
		}
		return LevelFeatures
	case *DeleteQueue:
		return levelDeleteQueue
	case *PutDocument, *DeleteDocument:
		return levelDocuments
	case *Audited:
		return max(LevelAudit, LevelOf(c.Command))
	case *AuditGroup:
		return LevelAuditGroup
	case *Replace:
		return LevelReplace
	case *Correct:
		return LevelCorrectInPlace
	case *PutSchedule:
		return c.level()
	case *TriggerSchedule, *BackfillSchedule, *FireSchedules:
		return levelOfTicks(c)
	case *EnqueueGraph:
		return max(LevelFeatures, levelOf(c.Tasks))
	case *WriteJournal, *Signal, *Rewind:
		return LevelSteps
	case *Finish:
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
			level = max(level, c.Tasks[i].level(), c.Tasks[i].counterLevel())
		}
		return level
	case *SetSchedulePaused:
		if c.Revision != 0 {
			return LevelScheduleRevision
		}
		return LevelFeatures
	case *DeleteSchedule,
		*StartOperation, *StepOperation, *AbortOperation, *CancelWorkflow, *CloseBatch, *CancelBatch, *NoteArchived, *ResumeCluster, *DrainSession, *ResetQuiet, *AdvanceCounters:
		return LevelFeatures
	case *Enqueue:
		return max(levelOf(c.Tasks), ownerLevel(c.Owner))
	case *SetQueue:
		if c.Fields&fieldsLater != 0 || len(c.Settings.appendTags(nil)) > 0 {
			return LevelFeatures
		}
	}
	return BaseLevel
}

// isLater reports whether a session has something that came with levelQueuePatterns.
func (c *OpenSession) isLater() bool {
	return slices.ContainsFunc(c.Queues, func(q QueueWeight) bool { return q.MaxRunning > 0 || IsPattern(q.Queue) })
}

func levelOf(tasks []NewTask) uint32 {
	level := BaseLevel
	for i := range tasks {
		level = max(level, tasks[i].level())
	}
	return level
}

// level is the feature level from which on a task may have what it has.
func (t *NewTask) level() uint32 {
	switch {
	case len(t.Steps) > 0 || t.SpawnedBy != 0 || t.AddedBy != (LeaseRef{}):
		return LevelSteps
	case t.Ordered:
		return levelOrderedKeys
	case t.isLater():
		return LevelFeatures
	}
	return BaseLevel
}

// isLater reports whether a task has something that came with LevelFeatures.
func (t *NewTask) isLater() bool {
	return t.SingletonKey != "" || t.StickyKey != "" || len(t.Require) > 0 || t.UniqueMode == UniqueDebounce || t.Batch != 0 || t.usesGraph()
}

// ErrNewerLevel refuses a state, or an entry that leads to one, which a newer version must handle.
var ErrNewerLevel = errors.New("written by a newer version")

// FeatureLevel is the level up to which the cluster uses features: all members support it. It never falls.
func (m *Machine) FeatureLevel() uint32 { return m.level }

func (m *Machine) raiseFeatureLevel(c *RaiseFeatureLevel) Result {
	if c.Level < m.level {
		return Result{Code: Invalid}
	}
	was := m.level
	m.level = c.Level
	if was < LevelFeatures && m.level >= LevelFeatures {
		m.beginFlows()
	}
	if was < LevelCorrected && m.level >= LevelCorrected {
		m.wakeStartable()
		m.spareKeys()
	}
	return Result{}
}

// admit refuses commands that raise the level above what this version supports, before any of their entry is executed.
func (m *Machine) admit(cs []Command) error {
	for _, c := range cs {
		if c, ok := Inner(c).(*RaiseFeatureLevel); ok {
			if err := m.admitLevel(c.Level); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *Machine) admitLevel(level uint32) error {
	if level <= m.supported {
		return nil
	}
	return fmt.Errorf("%w: the cluster is at feature level %d, and this version supports up to %d: run a version that supports it",
		ErrNewerLevel, level, m.supported)
}
