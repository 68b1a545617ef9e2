// Package asynq reads and removes the tasks that asynq (github.com/hibiken/asynq) stores in Redis.
//
// asynq keeps a set of queue names. Each queue has a list of pending tasks, sorted sets of
// scheduled, retry and archived tasks ordered by time, and one hash per task with its state and
// protobuf message. All keys of a queue contain its name in braces.
package asynq
