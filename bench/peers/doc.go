// Command peers compares Rowlock with other task systems on the local machine, one at a time. Each system stores its data on the same disk,
// fsyncs every acknowledged write, and is driven through its recommended client.
//
// Each peer has a file that starts its servers on loopback and defines how to enqueue and process tasks. measure.go runs the same workload
// against all of them, and parts.go varies the clients, payloads, TLS and the delay between members.
// Tasks are numbered, and a run fails if one is lost or runs twice. The command requires Linux.
//
// sdk.go compares the Python and TypeScript SDKs with Celery and BullMQ, using the scripts in the sdks directory. steps.go compares
// durable steps with Restate and DBOS, using those in the steps directory.
//
// latency.go measures enqueue latency at a fixed rate, also while Rowlock searches, backs up and purges.
//
// `make bench-peers` writes [the results] to bench/README.md, and the versions and settings to bench/METHOD.md.
//
// [the results]: https://github.com/rowlock/rowlock/blob/v0.13.0/bench/README.md#rowlock-and-others
package main
