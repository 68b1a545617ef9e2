// Package webhook runs tasks over HTTP, so that any URL can be a handler.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// Each attempt is a POST request with the payload as its body and these headers: X-Rowlock-Task-Id,
// X-Rowlock-Queue, X-Rowlock-Kind, X-Rowlock-Attempt and X-Rowlock-Token (the fencing token). A
// schedule's task also has X-Rowlock-Schedule and X-Rowlock-Nominal-Time, and a task with a trace
// context has traceparent. The response status determines the outcome:
//
//	2xx       completed; the body is the result. Beyond 1 MiB it is dropped, and its end goes to the task's output
//	429, 503  snoozed according to Retry-After, without counting an attempt; failed once the task is a day old
//	408       failed; the task is retried after its backoff
//	other 4xx failed permanently; the task moves to the dead letter queue
//	other     failed; the task is retried after its backoff. Redirects are not followed
//
// With Config.PauseWorker, a request that could not be sent uses no attempt, and the worker pauses:
// it leases only single tasks, as probes, until the endpoint works. It also pauses after five tasks
// in a row get 401, 403, 404, 502, a busy status or a broken connection. The handler may have
// received those requests, so they have their usual outcome, except that 401, 403 and 404 fail only
// the attempt while the worker is paused.
//
// For the health of a schedule, a run that gets 503 or one of Config.BusyStatus has not reached its
// handler. A run that gets 429 waits for a limit. With Config.HoldKey, a 429 holds the task's fair
// key, and does not pause the worker.
//
// Errors omit the URL's path, query and password, and the values of configured headers.
//
// With the task ID and the token, a handler can use the HTTP routes of durable steps. After it has
// suspended the task, its response is ignored.
package webhook
