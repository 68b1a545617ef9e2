package swarm

import (
	"bytes"
	"math/rand/v2"
	"slices"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file has the checks of the order load on work that runs again.

// invoice is the kind of the tasks that share a unique key. No request overrides the guard for them.
const invoice = "invoice"

// keyGuardLevel is the feature level from which the retry guard covers unique keys.
const keyGuardLevel = 15

// retryInvoices enqueues an invoice, retries the dead ones by ID, and checks that only one is live. The bulk retries of operate cover
// them too.
func (x *orderLoad) retryInvoices() {
	if !x.guardsKeys.Load() {
		return
	}
	tasks := pb.NewTaskServiceClient(x.connTo(x.probed()))
	next := &pb.NewTask{Queue: orderQueue, Kind: invoice, UniqueKey: invoice, DelaySeconds: rand.Float64()}
	_, _ = call(x.run, tasks.Enqueue, &pb.EnqueueRequest{Tasks: []*pb.NewTask{next}})

	// One page of so few tasks is read at one instant.
	page, _ := call(x.run, tasks.ListTasks, &pb.ListTasksRequest{Queue: orderQueue, Kind: invoice, Limit: 1000})
	var live, dead []string
	for _, t := range page.GetTasks() {
		if t.GetState() == pb.Task_dead_letter {
			dead = append(dead, t.GetId())
		} else {
			live = append(live, t.GetId())
		}
	}
	if len(live) > 1 {
		x.violation("the tasks %v are live with one unique key", live)
	}
	if len(dead) == 0 {
		return
	}

	// A dead letter that has since been retried and has finished is not to be copied.
	response, _ := call(x.run, tasks.RetryTasks, &pb.RetryTasksRequest{Ids: dead, UnfinishedOnly: new(true)})
	for _, result := range response.GetResults() {
		if result.GetError().GetReason() == "unique_taken" {
			x.count(heldKey)
		}
	}
}

// checkInputs checks that a step, or a copy of it, gets the parents that it was enqueued with, and the results of those that have
// completed. The caller holds the ledger's mutex.
func (x *orderLoad) checkInputs(given *pb.LeasedTask, o *order) {
	var refs []string
	for _, parent := range given.GetRelated().GetParents() {
		refs = append(refs, parent.GetRef())
		if parent.GetState() == pb.Task_completed && !bytes.Equal(parent.GetResult(), given.GetPayload()) {
			x.violation("the task %s gets the wrong result of a parent: {%v}", given.GetId(), parent)
		}
	}

	want := map[string][]string{ship: {charge}, refund: {charge, ship}}[given.GetKind()]
	if !slices.Equal(refs, want) {
		x.violation("the task %s starts to %s with the parents %q, want %q", given.GetId(), given.GetKind(), refs, want)
	}
	if original := o.originals[given.GetKind()]; original != "" && original != given.GetId() && len(want) > 0 {
		x.counts[copiedInputs]++
	}
}
