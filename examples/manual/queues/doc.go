// Package queues tests the examples in the guides to queues, schedules, workflows and batches.
package queues
