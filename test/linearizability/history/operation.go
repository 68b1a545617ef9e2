// Package history checks that the responses about single tasks are linearizable (Herlihy and Wing, 1990): each request must appear to take
// effect at one instant between its start and its response. A request without a response may take effect at any later time, or never.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Clients record their requests in a History. Check passes each task's requests to porcupine, with the model in model.go.
package history

import (
	"fmt"
	"time"
)

// Action is what a call does to a task.
type Action uint8

// The actions.
const (
	Enqueue  Action = iota + 1
	Lease           // obtains Token
	Complete        // presents Token
	Fail            // presents Token; State is the resulting state, Waiting or Dead
	Release         // presents Token
	Cancel
	Retry
	Delete
	Reset
	End     // ends the session that holds Token
	Read    // observes State and Token
	Edit    // sets the payload to Revision
	Correct // an Edit and a Retry in one step
)

var actions = [...]string{
	"?", "enqueue", "lease", "complete", "fail", "release", "cancel", "retry", "delete", "reset", "end of session", "read", "edit", "correct",
}

func (a Action) String() string { return actions[a] }

// Answer is the outcome of a call.
type Answer uint8

// The answers.
const (
	Unknown Answer = iota // no response arrived
	Done
	Refused // the task's state forbids the action, or the token is outdated
	Missing // there is no such task
)

var answers = [...]string{"no answer", "done", "refused", "no such task"}

func (a Answer) String() string { return answers[a] }

// State is a task state. States that the check cannot distinguish are merged.
type State uint8

// The states.
const (
	Absent  State = iota // not yet enqueued
	Waiting              // scheduled, blocked or pending, which change without a call
	Running
	Completed
	Cancelled
	Dead
	Deleted
)

var states = [...]string{"absent", "waiting", "running", "completed", "cancelled", "dead letter", "deleted"}

func (s State) String() string { return states[s] }

// Operation is one call on one task. Call and Return are times since the history began. Return is zero if there was no response.
type Operation struct {
	Action       Action
	Answer       Answer
	State        State
	Token        uint64
	Revision     int // the payload's revision, initially 0; set by Edit and Correct, seen by Lease and Read
	Call, Return time.Duration

	// stray is true if, by the time of this operation, a lease may have been granted whose response was lost.
	stray bool
}

func (o Operation) String() string {
	text := o.Action.String()
	if o.Token != 0 {
		text += fmt.Sprintf(" under %d", o.Token)
	}
	if o.Revision != 0 {
		text += fmt.Sprintf(" with revision %d", o.Revision)
	}
	if o.State != Absent {
		text += ": " + o.State.String()
	}
	if o.Answer == Unknown {
		return fmt.Sprintf("%9.4f s …            %s, %s", o.Call.Seconds(), text, o.Answer)
	}
	return fmt.Sprintf("%9.4f s to %9.4f s  %s, %s", o.Call.Seconds(), o.Return.Seconds(), text, o.Answer)
}
