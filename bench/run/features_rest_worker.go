package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
)

type restLease struct {
	ID, Token, Kind string
	Payload         []byte
	Related         struct{ Parents []struct{ Result []byte } }
	Journal         restJournal
}

type restJournal struct {
	More    bool
	Entries []struct {
		Number int
		Value  []byte
	}
}

// work runs tasks until working ends. It sends no heartbeats, because a run is shorter than a session's time to live.
func (p restProgram) work(ctx, working context.Context) error {
	var session struct {
		ID string `json:"session_id"`
	}
	worker := object{"worker_id": "rest", "queues": []object{{"queue": "default"}}}
	if err := p.call(ctx, "sessions", object{"worker": worker}, &session); err != nil {
		return err
	}
	var outcomes []object
	for {
		var answer struct{ Tasks []restLease }
		err := p.call(working, "sessions/"+session.ID+":exchange", object{"outcomes": outcomes, "max_tasks": 256, "wait_seconds": 1}, &answer)
		if working.Err() != nil {
			return p.call(ctx, "sessions/"+session.ID+":close", object{}, nil)
		}
		if err != nil {
			return err
		}
		outcomes = nil
		for _, lease := range answer.Tasks {
			outcome, err := p.handle(ctx, lease)
			if err != nil {
				return err
			}
			outcomes = append(outcomes, outcome)
		}
	}
}

// with returns a journal write or an outcome of the lease.
func (l restLease) with(fields object) object {
	fields["task_id"] = l.ID
	fields["token"] = l.Token
	return fields
}

func (p restProgram) handle(ctx context.Context, lease restLease) (outcome object, err error) {
	if lease.Kind == "echo" {
		return lease.with(object{"completed": lease.Payload}), nil
	}
	size := numberIn(lease.Payload)
	var sum int
	switch {
	case lease.Kind == "add":
		sum = size
		for _, parent := range lease.Related.Parents {
			sum += numberIn(parent.Result)
		}
	case lease.Kind == "run_steps":
		sum, err = p.runSteps(ctx, lease, size)
	case len(lease.Journal.Entries) == 0:
		return lease.with(object{"suspended": object{}}), p.spawnChildren(ctx, lease, size)
	default:
		sum, err = p.sumJournal(ctx, lease)
	}
	return lease.with(object{"completed_json": sum}), err
}

func (p restProgram) runSteps(ctx context.Context, lease restLease, size int) (sum int, err error) {
	for n := 1; n <= size; n++ {
		write := lease.with(object{"kind": "step", "name": strconv.Itoa(n), "value_json": n})
		if err := p.write(ctx, []object{write}); err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

func (p restProgram) spawnChildren(ctx context.Context, lease restLease, size int) error {
	writes := eachNumber(size, func(n int) object {
		return lease.with(object{"kind": "child", "name": strconv.Itoa(n), "child": restTask(addend(n))})
	})
	for part := range slices.Chunk(writes, 256) {
		if err := p.write(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

func (p restProgram) write(ctx context.Context, writes []object) error {
	var answer struct{ Results []struct{ Error object } }
	err := p.call(ctx, "journals:write", object{"writes": writes}, &answer)
	for _, result := range answer.Results {
		if result.Error != nil {
			return fmt.Errorf("writing to the journal: %v", result.Error)
		}
	}
	return err
}

func (p restProgram) sumJournal(ctx context.Context, lease restLease) (sum int, err error) {
	for journal := lease.Journal; ; {
		last := 0
		for _, entry := range journal.Entries {
			sum += numberIn(entry.Value)
			last = entry.Number
		}
		if !journal.More {
			return sum, nil
		}
		var answer struct{ Journal restJournal }
		if err := p.call(ctx, fmt.Sprintf("journals/%s?token=%s&after=%d", lease.ID, lease.Token, last), nil, &answer); err != nil {
			return 0, err
		}
		journal = answer.Journal
	}
}
