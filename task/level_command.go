package task

import "slices"

// A feature level (level.go) says which features every member of a cluster supports. This file
// computes the level that a new task or an outcome requires, from the options that it uses. The
// commands that contain them take their own level from that.

// LevelOf returns the lowest feature level at which a command may be proposed. Older versions would
// reject the command or ignore some of its fields.
func LevelOf(cmd Command) uint32 {
	if cmd == nil {
		return BaseLevel
	}
	return cmd.level()
}

// levelOfTasks returns the lowest feature level that supports all of the tasks.
func levelOfTasks(tasks []NewTask) uint32 {
	level := BaseLevel
	for i := range tasks {
		level = max(level, tasks[i].level())
	}
	return level
}

// level returns the lowest feature level that supports all of t's options. t may be nil.
//
// The first case that applies decides, so the cases go from the highest level to the lowest.
func (t *NewTask) level() uint32 {
	switch {
	case t == nil:
		return BaseLevel
	case t.GiveUpAfter != 0:
		return levelGiveUp
	case t.Cost != 0:
		return levelCost
	case t.Scoped:
		return LevelTemplateScope
	case t.repeatsCallback():
		return levelCallbackCopies
	case t.OnFailure.Kind != "" || t.Failure != nil:
		return LevelFailureHandlers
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
	return t.SingletonKey != "" ||
		t.StickyKey != "" ||
		len(t.Require) > 0 ||
		t.UniqueMode == UniqueDebounce ||
		t.Batch != 0 ||
		t.usesGraph()
}

// level returns the lowest feature level that supports the outcome. As in NewTask.level, the cases
// go from the highest level to the lowest.
func (o *Outcome) level() uint32 {
	switch {
	case o.Kind == OutcomeUnstarted:
		return LevelUnstarted
	case o.missesSteps() || o.Hold != nil:
		return max(LevelStepRepairs, LevelHolds)
	case o.UsedSteps:
		return LevelKnownSteps
	case o.Kind == OutcomeLost:
		return LevelLostLeases
	case o.isUnreached():
		return LevelUnreached
	case o.Shielded:
		return LevelStepRules
	case o.Kind == OutcomeSuspend:
		return LevelSteps
	case o.Kind == OutcomeCrash:
		return LevelCrashOutcome
	}
	return BaseLevel
}
