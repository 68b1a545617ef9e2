package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A Result says what applying does with an object.
type Result string

// The results for an object that a file declares.
const (
	Created   Result = "created"
	Changed   Result = "changed"
	Unchanged Result = "unchanged" // it may still have drift
	Refused   Result = "refused"   // it has a conflict
	Skipped   Result = "skipped"   // a new schedule whose ticks are all in the past
)

// The results for an object that its file no longer declares.
const (
	Deleted  Result = "deleted"
	Released Result = "released" // a queue loses only its declaration
	Orphaned Result = "orphaned" // it is kept, because the plan does not prune
)

// Step is the plan for one object.
type Step struct {
	Kind        clusterfile.Kind `json:"kind"`
	Name        string           `json:"name"`
	Owner       string           `json:"owner"`
	Result      Result           `json:"result"`
	Differences []Difference     `json:"differences,omitempty"`
	Warnings    []string         `json:"warnings,omitempty"`
	// Description says when a schedule fires. Only PlanSchedules sets it for every schedule.
	Description string `json:"-"`

	entry  *clusterfile.Entry // nil if the file no longer declares the object
	basis  string             // the etag of the schedule from which the entry was completed, if any
	stored *object
	file   values // the entry's fields, in the form in which they would be stored

	// The object as it shall be.
	values   values
	declared *rowlockv1.Declaration
}

// Has reports whether any of the step's differences has a verdict.
func (s *Step) Has(verdict Verdict) bool {
	return slices.ContainsFunc(s.Differences, func(d Difference) bool { return d.Verdict == verdict })
}

// Prunes reports whether the step takes its object from its owner.
func (s *Step) Prunes() bool { return s.Result == Deleted || s.Result == Released }

// writes reports whether the step stores its object. An unchanged object is stored if only its
// declaration is out of date, as when the file has caught up with a change that was made by hand.
func (s *Step) writes() bool {
	if s.Result == Unchanged {
		return !maps.Equal(s.declared.GetFields(), s.stored.declared.GetFields())
	}
	return s.Result == Created || s.Result == Changed
}

// write returns the request that stores the step's object.
func (s *Step) write() write {
	return write{
		entry:   s.entry,
		stored:  s.stored,
		values:  s.values,
		changed: s.values.differing(s.stored.values),
	}
}

// conclude sets the step's result from the decision on its fields.
func (s *Step) conclude(decision merged, owner string) (err error) {
	s.values = decision.values
	s.declared = nil
	if owner != "" {
		s.declared = &rowlockv1.Declaration{Owner: owner, Fields: decision.digests}
	}

	s.Differences = nil
	if !s.stored.missing {
		if s.Differences, err = describe(s.Kind, s.stored.values, s.file, decision.verdicts); err != nil {
			return err
		}
		if former := s.stored.declared.GetOwner(); former != owner {
			move := Difference{Field: "owner", Verdict: Change, Cluster: cmp.Or(former, "none"), File: owner}
			s.Differences = slices.Insert(s.Differences, 0, move)
		}
	}
	s.Differences = append(s.Differences, s.stored.controls...)

	switch {
	case s.stored.missing:
		s.Result = Created
	case s.Has(Conflict):
		s.Result = Refused
	case s.Has(Change):
		s.Result = Changed
	default:
		s.Result = Unchanged
	}
	return nil
}

// explain adds the step's object to an error, with the place at which a file declares it.
func (s *Step) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case s.entry == nil || s.entry.At.Path == "":
		return fmt.Errorf("%s %s: %w", s.Kind, s.Name, err)
	}
	return fmt.Errorf("%s: %s %.140s: %w", s.entry.At, s.Kind, s.Name, err)
}
