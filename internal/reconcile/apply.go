package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/fanout"
)

// Apply carries out a plan that has no conflicts. It prunes last, so that a renamed object is not lost
// if a write fails, and queues stay limited while one quota replaces another.
func (p *Plan) Apply(ctx context.Context) error {
	if err := p.CheckConflicts(); err != nil {
		return err
	}
	for _, kind := range clusterfile.Kinds {
		if err := p.run(ctx, kind, (*Step).writes, p.store); err != nil {
			return err
		}
	}
	for _, kind := range slices.Backward(clusterfile.Kinds) {
		if err := p.run(ctx, kind, (*Step).Prunes, p.prune); err != nil {
			return err
		}
	}
	return nil
}

// An attempt makes the conditional request of a step. isRetry means that step.stored was read again.
type attempt func(ctx context.Context, step *Step, isRetry bool) error

// run completes the selected steps of one kind.
func (p *Plan) run(ctx context.Context, kind clusterfile.Kind, selects func(*Step) bool, try attempt) error {
	var steps []*Step
	for _, step := range p.Steps {
		if step.Kind == kind && selects(step) {
			steps = append(steps, step)
		}
	}
	return fanout.Each(ctx, len(steps), func(ctx context.Context, i int) error {
		return steps[i].explain(p.complete(ctx, steps[i], try))
	})
}

// complete attempts a step until it has succeeded or failed. If someone else has changed the object,
// or a response was lost, the step starts again from what is stored now.
func (p *Plan) complete(ctx context.Context, step *Step, try attempt) error {
	isRetry := false
	return client.RetryChanged(ctx, func() error {
		if isRetry {
			stored, err := p.cluster.get(ctx, step.Kind, step.Name)
			if err != nil {
				return err
			}
			step.stored = stored
		}

		err := try(ctx, step, isRetry)
		isRetry = true
		if errors.Is(err, client.ErrUnknownOutcome) {
			return fmt.Errorf("%w, so it may have %w", err, client.ErrChanged)
		}
		return err
	})
}

// store is the attempt of a step that writes.
func (p *Plan) store(ctx context.Context, step *Step, isRetry bool) error {
	if isRetry {
		if err := cmp.Or(p.checkStored(step), p.decide(step)); err != nil {
			return err
		}
		if step.Result == Refused {
			return conflictError(step)
		}
		if !step.writes() {
			return nil
		}
	}

	w := step.write()
	w.declared = step.declared
	w.etag = step.stored.etag
	if step.stored.missing && p.hasOwners() {
		w.etag = client.NoETag
	}
	result, err := p.cluster.resources[step.Kind].put(ctx, w)
	if err == nil && result.skipped { // its last tick has passed since the dry run
		step.Result = Skipped
	}
	return err
}

// prune is the attempt of a step that prunes. It leaves an object that someone has taken over.
func (p *Plan) prune(ctx context.Context, step *Step, _ bool) error {
	if step.stored.missing || step.stored.declared.GetOwner() != step.Owner {
		return nil
	}
	err := p.cluster.resources[step.Kind].prune(ctx, step.stored)
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	return err
}
