package raftfsm

import (
	"fmt"
	"strings"
	"time"
)

// Problem is something wrong with a member that does not stop it.
type Problem struct {
	Code    string
	Message string
}

// The codes of problems. The API returns them, so they must not change.
const (
	ProblemExiting       = "exiting"
	ProblemRemoved       = "removed"
	ProblemDamaged       = "damaged"
	ProblemSecondCluster = "second_cluster"
	ProblemDisk          = "disk"
	ProblemNoMemory      = "no_memory"
	ProblemBehind        = "behind"
	ProblemClock         = "clock"
)

// Problems lists the problems of a member.
type Problems []Problem

// String joins the messages. It returns "" if there are none.
func (list Problems) String() string {
	var messages []string
	for _, problem := range list {
		messages = append(messages, problem.Message)
	}
	return strings.Join(messages, "; ")
}

// problems returns the problems of this member. behind is its current lag.
func (n *Node) problems(behind time.Duration, clock *ClockStatus, damage *Damage) (list Problems) {
	add := func(code, message string) { list = append(list, Problem{Code: code, Message: message}) }

	if err := n.fatal.get(); err != nil {
		add(ProblemExiting, "it is exiting: "+err.Error())
	}
	if n.removed.Load() {
		add(ProblemRemoved, removedProblem)
	}
	if damage != nil {
		add(ProblemDamaged, damage.String())
	}
	if n.MayBeSecondCluster() {
		add(ProblemSecondCluster, n.describeSecondCluster())
	}

	if message := n.checkpoints.degraded(); message != "" {
		add(ProblemDisk, message)
	}
	if err := n.space.Short(); err != nil {
		add(ProblemDisk, err.Error())
	}
	if n.memory.refusal() != nil {
		add(ProblemNoMemory, ErrNoMemory.Error())
	}

	// Without a leader, no member can catch up, so a lag is not a problem of this one.
	if leader, _ := n.raft.LeaderWithID(); behind > followTimeout && leader != "" {
		add(ProblemBehind, fmt.Sprintf("it has been missing log entries for %.0f s", behind.Seconds()))
	}
	if n.log.full.Load() {
		add(ProblemDisk, "cannot write the raft log: the disk is full")
	}

	for _, message := range clock.problems() {
		add(ProblemClock, message)
	}
	return list
}
