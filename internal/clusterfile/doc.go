// Package clusterfile reads and writes the files that declare a cluster's queues, schedules, alerts
// and quotas. It contacts no server: package reconcile applies what it has read.
//
// There are two formats, each in YAML or JSON:
//
//   - A cluster file, for 'rowlock apply', has an owner and a list of each kind. read.go reads
//     it, and write.go writes it.
//   - A schedule file, for 'rowlock schedule apply', has only schedules, which may also be responses
//     of the HTTP API. schedules.go reads it.
//
// YAML is converted to JSON first (yaml.go), so that both notations give the same payloads.
package clusterfile
