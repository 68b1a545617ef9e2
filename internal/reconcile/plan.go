package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/fanout"
	"github.com/rowlock/rowlock/internal/render"
)

// Options say how far a plan may go.
type Options struct {
	// Force lets the files win over changes that were made by hand, except for a pause.
	Force bool
	// Prune removes the objects that their owner's file no longer declares.
	Prune bool
	// AllowEmpty lets Prune remove everything that an owner has.
	AllowEmpty bool
}

// Plan is what applying some files would do.
type Plan struct {
	// Steps has one step for each entry, in the order of the files, and then those for the objects that
	// are no longer declared.
	Steps []*Step
	// AlertsUnread means that the caller may not list alerts, so the plan reports none that the files
	// no longer declare.
	AlertsUnread bool

	cluster *Cluster
	options Options
	owners  []string // of the files; empty for schedule files
}

// Plan compares cluster files with the cluster, and validates them. It changes nothing.
func (c *Cluster) Plan(ctx context.Context, files []clusterfile.File, options Options) (*Plan, error) {
	if err := c.RequireDeclarations(ctx); err != nil {
		return nil, err
	}

	p := &Plan{cluster: c, options: options}
	for _, file := range files {
		p.owners = append(p.owners, file.Owner)
		for i := range file.Entries {
			entry := &file.Entries[i]
			p.Steps = append(p.Steps, &Step{Kind: entry.Kind, Name: entry.Name, Owner: file.Owner, entry: entry})
		}
	}

	for _, kind := range clusterfile.Kinds {
		if err := p.readOwned(ctx, kind); err != nil {
			return nil, fmt.Errorf("listing the %ss: %w", kind, err)
		}
	}
	// A caller who may list alerts is an admin, and may therefore prune every kind of object.
	if p.AlertsUnread && options.Prune {
		return nil, refusef("--prune requires the admin role, because only an admin can see whether the owner has alerts to prune")
	}
	if err := p.checkOwnersRemain(files); err != nil {
		return nil, err
	}
	if err := p.planEntries(ctx); err != nil {
		return nil, err
	}
	return p, p.checkQuotas(ctx)
}

// PlanSchedules compares the schedules of schedule files with the cluster, and validates them. It also
// plans to delete the schedules that prune names, unless they have an owner. It changes nothing.
//
// A schedule that has an etag was completed from the stored one, and is refused if that has changed.
func (c *Cluster) PlanSchedules(ctx context.Context, schedules []clusterfile.Schedule, prune []string) (*Plan, error) {
	const kind = clusterfile.KindSchedule
	p := &Plan{cluster: c}
	for _, schedule := range schedules {
		entry := &clusterfile.Entry{Kind: kind, Name: schedule.GetName(), Definition: schedule.PutScheduleRequest, At: schedule.At}
		if schedule.StatesPaused {
			entry.Stated = []string{fieldPaused}
		}
		p.Steps = append(p.Steps, &Step{Kind: kind, Name: entry.Name, entry: entry, basis: schedule.GetEtag()})
	}
	if err := p.planEntries(ctx); err != nil {
		return nil, err
	}

	pruned := make([]*object, len(prune))
	err := fanout.Each(ctx, len(prune), func(ctx context.Context, i int) (err error) {
		pruned[i], err = c.get(ctx, kind, prune[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, stored := range pruned {
		if !stored.missing && stored.declared == nil {
			p.Steps = append(p.Steps, &Step{Kind: kind, Name: stored.name, Result: Deleted, stored: stored})
		}
	}
	return p, nil
}

// readOwned lists the objects of the files' owners. It gives each to the step that declares it, and adds
// a step for any other.
func (p *Plan) readOwned(ctx context.Context, kind clusterfile.Kind) error {
	declaring := map[string]*Step{}
	for _, step := range p.Steps {
		if step.Kind == kind {
			declaring[step.Name] = step
		}
	}

	for _, owner := range p.owners {
		owned, err := p.cluster.resources[kind].list(ctx, owner)
		if errors.Is(err, client.ErrDenied) && kind == clusterfile.KindAlert && len(declaring) == 0 {
			p.AlertsUnread = true // the files need none, so an operator may apply them
			return nil
		}
		if err != nil {
			return err
		}
		for _, stored := range owned {
			if step, ok := declaring[stored.name]; ok {
				step.stored = stored
				continue
			}
			p.Steps = append(p.Steps, &Step{Kind: kind, Name: stored.name, Owner: owner, Result: p.resultOfRemoval(kind), stored: stored})
		}
	}
	return nil
}

// resultOfRemoval returns what becomes of an object that its file no longer declares.
func (p *Plan) resultOfRemoval(kind clusterfile.Kind) Result {
	switch {
	case !p.options.Prune:
		return Orphaned
	case kind == clusterfile.KindQueue:
		return Released
	}
	return Deleted
}

// checkOwnersRemain refuses to prune everything that an owner has. That is what an empty file would do,
// and a new file that has copied the owner of another.
func (p *Plan) checkOwnersRemain(files []clusterfile.File) error {
	pruned := map[string]int{}
	remains := map[string]bool{}
	for _, step := range p.Steps {
		if step.Prunes() {
			pruned[step.Owner]++
		} else if step.stored != nil {
			remains[step.stored.declared.GetOwner()] = true
		}
	}

	for _, file := range files {
		if pruned[file.Owner] > 0 && !remains[file.Owner] && !p.options.AllowEmpty {
			return refusef("%s: --prune would remove everything that the owner %q has (%s): "+
				"check that no other file has this owner, or pass --allow-empty",
				file.At, file.Owner, render.Count(pruned[file.Owner], "object"))
		}
	}
	return nil
}

// planEntries plans the steps that have an entry. If the servers refuse any, it returns the error of
// the first in the files.
func (p *Plan) planEntries(ctx context.Context) error {
	refusals := make([]error, len(p.Steps))
	err := fanout.Each(ctx, len(p.Steps), func(ctx context.Context, i int) error {
		step := p.Steps[i]
		if step.entry == nil {
			return nil
		}
		err := step.explain(p.planEntry(ctx, step))
		if errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrState) {
			refusals[i] = err
			return nil
		}
		return err
	})

	refusals = slices.DeleteFunc(refusals, func(err error) bool { return err == nil })
	if len(refusals) > 1 {
		return fmt.Errorf("%w (and %s)", refusals[0], render.Count(len(refusals)-1, "more error"))
	}
	return cmp.Or(append(refusals, err)...)
}

// planEntry decides a step, and validates what it would write.
func (p *Plan) planEntry(ctx context.Context, step *Step) (err error) {
	if step.stored == nil {
		if step.stored, err = p.cluster.get(ctx, step.Kind, step.Name); err != nil {
			return err
		}
	}
	if err := p.checkStored(step); err != nil {
		return err
	}

	// The servers store some values in another form than they are written in. A dry run returns that
	// form.
	api := p.cluster.resources[step.Kind]
	step.file = api.valuesOf(step.entry, step.stored)
	var checked *object
	if p.needsDryRun(step) {
		written := write{entry: step.entry, stored: step.stored, values: step.file, changed: step.entry.Stated, dryRun: true}
		if checked, err = api.put(ctx, written); err != nil {
			return err
		}
		step.file = checked.values
		if p.hasOwners() {
			step.file = step.file.only(step.entry.Stated...)
		}
	}
	if err := p.decide(step); err != nil {
		return err
	}

	// The fields that the cluster keeps must be valid together with those of the file.
	if step.writes() && (checked == nil || !checked.values.equal(step.values)) {
		result := step.write()
		result.dryRun = true
		if checked, err = api.put(ctx, result); err != nil {
			return err
		}
	}
	if checked != nil {
		p.addFindings(step, checked)
	}
	return nil
}

func (p *Plan) hasOwners() bool { return len(p.owners) > 0 }

// needsDryRun reports whether only the servers can say how they would store an entry. That is known if
// each of its fields is written as it is stored or declared, so an unchanged file costs no request for
// each entry.
func (p *Plan) needsDryRun(step *Step) bool {
	if !p.hasOwners() || (step.Kind == clusterfile.KindSchedule && p.cluster.encrypts()) {
		return true
	}
	for name, value := range step.file {
		if value != step.stored.values[name] && digest(value) != step.stored.declared.GetFields()[name] {
			return true
		}
	}
	return false
}

// checkStored refuses an object that the step may not write.
func (p *Plan) checkStored(step *Step) error {
	owner := step.stored.declared.GetOwner()
	switch {
	case step.basis != "" && step.basis != step.stored.etag:
		return refusef("someone else has just changed it: run the command again")
	case !p.hasOwners():
		return nil
	case step.stored.etag == "" && !step.stored.missing:
		return refusef("this token may not read its payloads: applying requires the operator role")
	case owner != "" && !slices.Contains(p.owners, owner):
		return refusef("it belongs to the owner %q: to move it, apply both files together", owner)
	}
	return nil
}

// decide merges a step's entry with its stored object.
func (p *Plan) decide(step *Step) error {
	m := merger{
		file:      step.file,
		stated:    step.entry.Stated,
		cluster:   step.stored.values,
		declared:  step.stored.declared.GetFields(),
		force:     p.options.Force,
		ownsPause: step.stored.declared.GetOwnsPause(),
	}
	if p.hasOwners() {
		return step.conclude(m.merge(), step.Owner)
	}
	return step.conclude(m.replace(), step.stored.declared.GetOwner())
}

// addFindings adds to a step what its dry run has returned.
func (p *Plan) addFindings(step *Step, checked *object) {
	step.Description = checked.description
	if step.writes() || !p.hasOwners() {
		step.Warnings = checked.warnings
	}

	switch {
	case checked.skipped:
		step.Result = Skipped
	case !p.hasOwners() && step.Result == Unchanged && checked.description != step.stored.description:
		// A put would enable behavior that a schedule of an earlier version lacks.
		step.Result = Changed
		step.Differences = append(step.Differences, Difference{Field: "description", Verdict: Change})
	}
}

// Count returns the number of steps that have one of the results.
func (p *Plan) Count(results ...Result) (n int) {
	for _, step := range p.Steps {
		if slices.Contains(results, step.Result) {
			n++
		}
	}
	return n
}

// InSync reports whether the cluster is as the files declare it: nothing would change, and nothing has
// drifted.
func (p *Plan) InSync() bool {
	hasDrift := func(step *Step) bool { return step.Has(Drift) }
	return p.Count(Unchanged, Skipped) == len(p.Steps) && !slices.ContainsFunc(p.Steps, hasDrift)
}

// CheckConflicts returns an error if the files and the cluster have both changed a field.
func (p *Plan) CheckConflicts() error {
	i := slices.IndexFunc(p.Steps, func(step *Step) bool { return step.Result == Refused })
	if i < 0 {
		return nil
	}
	return p.Steps[i].explain(conflictError(p.Steps[i]))
}

func conflictError(step *Step) error {
	i := slices.IndexFunc(step.Differences, func(d Difference) bool { return d.Verdict == Conflict })
	field, _, _ := strings.Cut(step.Differences[i].Field, ".") // it is compared as a whole
	if step.stored.declared == nil {
		return refusef("it has no owner, and its %s differs from the file's: make them agree, or pass --force", field)
	}
	return refusef("%s has changed both in the file and in the cluster: make them agree, or pass --force", field)
}
