// Package exec runs a program for each task, so that any executable can be a handler.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// The program reads the payload from standard input. It inherits the worker's user and entire
// environment, including any credentials there, and these variables are added:
//
//   - ROWLOCK_TASK_ID, ROWLOCK_QUEUE, ROWLOCK_KIND and ROWLOCK_ATTEMPT describe the task.
//   - ROWLOCK_LAST_ATTEMPT is true or false: the task's IsLastAttempt when the program starts.
//   - ROWLOCK_LEASE_TOKEN is the fencing token.
//   - ROWLOCK_SCHEDULE and ROWLOCK_NOMINAL_TIME (RFC 3339, UTC) are set for a task that a schedule
//     created.
//   - ROWLOCK_PARENTS_FILE is set for a task with dependencies. It names a temporary JSON file with
//     their outcomes and results.
//   - ROWLOCK_BATCH_ID is set for a batch's tasks and callbacks. Callbacks also get
//     ROWLOCK_BATCH_CALLBACK: on_success, on_death or on_complete.
//   - ROWLOCK_FAILED_TASK_ID, ROWLOCK_FAILED_KIND, ROWLOCK_FAILED_QUEUE, ROWLOCK_FAILED_REASON and
//     ROWLOCK_FAILED_ERROR describe the dead letter that a failure task reports.
//   - ROWLOCK_STEP_SOCKET is a private Unix socket through which 'rowlock step' uses the task's
//     journal.
//   - TRACEPARENT is the task's W3C trace context, or empty.
//
// The exit code determines the outcome:
//
//	0     completed; standard output is the result. Beyond 1 MiB it is dropped, and reading it is an error
//	100   failed permanently; the task moves to the dead letter queue
//	75    snoozed (EX_TEMPFAIL); the task runs again later, and the attempt is not counted
//	other failed; the task is retried after its backoff, and the end of standard error is the error message
//
// If the program fails or is stopped, or its result is dropped, the last 32 KiB of its standard
// output are added to the task's output. If standard error is empty, the end of standard output is
// also the error message. With payload keys, the error is only the exit status.
//
// With Config.Crontab, the command comes from the task and runs as under cron: as the entry's user,
// in the home directory, and without the payload on standard input. Both streams are task output,
// 75 is a failure, and background processes keep running.
//
// To set the snooze time or a minimum retry delay, the program writes seconds, a duration or a
// date, as in a Retry-After header, to the file named by ROWLOCK_SNOOZE_FILE. If the word "hold"
// precedes the time, exit code 75 also holds the task's fair key, as worker.HoldKey does, and the
// next line is the reason. The standard error of a program that did not fail is logged.
//
// Each program runs in its own process group. When the task's context is cancelled, that group and
// those of the program's descendants, except under setsid, receive SIGTERM. All their processes
// then have Config.KillAfter to exit before SIGKILL. If the worker dies, the kernel kills the
// program's group, except with Config.Crontab.
//
// Processes that remain in the group when the program exits are killed, and named in the log and
// the task's output. Those that read a pipe that nobody writes any more, other than the task's
// input, first have Config.KillAfter to finish.
//
// When a 'rowlock step' command suspends the task, the group receives SIGKILL once its other jobs
// are waiting too, or have used no step for 5 s.
package exec
