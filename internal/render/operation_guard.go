package render

import "slices"

// Skipped describes the tasks that the retry guard makes a bulk retry skip for one reason.
type Skipped struct {
	Tasks   uint64
	Label   string // names their row in the operation's details
	Remedy  string // follows their number in that row
	Whose   string // completes "2 tasks whose"
	Because string // completes "2 skipped because"
	Advice  string // tells the user what to do with these tasks
}

// Guarded returns the reasons for which a bulk retry skips any tasks, given their numbers.
func Guarded(dependencyFailed, keyHeld, outdated uint64) []Skipped {
	const override = "to run one, retry it by ID with --keep-dependencies=false"
	all := []Skipped{
		{
			Tasks:   dependencyFailed,
			Label:   "dependency failed",
			Remedy:  override,
			Whose:   "dependency failed",
			Because: "a dependency failed",
			Advice:  "A retry also skips a step whose failure was compensated, for example by a refund.",
		},
		{
			Tasks:   keyHeld,
			Label:   "key held",
			Remedy:  "delete those that are duplicates, and retry the others once their keys are free",
			Whose:   "unique key another task holds or takes first",
			Because: "another task holds the unique key",
			Advice:  "If the key's holder does the same work, delete the skipped task. Otherwise, retry again once the holder has ended.",
		},
		{
			Tasks:   outdated,
			Label:   "outdated",
			Remedy:  override,
			Whose:   "payload is outdated",
			Because: "the payload is outdated",
			Advice:  "A task is outdated if a later one has replaced or debounced it through its unique key, so you can delete it.",
		},
	}
	return slices.DeleteFunc(all, func(s Skipped) bool { return s.Tasks == 0 })
}
