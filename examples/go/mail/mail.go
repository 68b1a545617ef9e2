// Package mail defines the task that the producer and the schedule enqueue, and that the worker runs.
package mail

// Queue is the queue of Send tasks.
const Queue = "mail"

// Send holds the arguments of a task that sends one message. The payload is their JSON encoding.
type Send struct {
	To      string `json:"to"`
	Subject string `json:"subject"`
}

// Kind returns the name by which a worker finds the task's handler.
func (Send) Kind() string { return "send_mail" }
