// Package cronfile converts crontab files and Kubernetes CronJob manifests to schedules in the
// format of 'rowlock schedule apply'.
//
// A converted schedule fires at the same times, and has the overlap, misfire and retry behavior of
// its source. Settings without an equivalent produce notes. Malformed input is an error, so no
// entry is dropped silently. A Plan matches converted entries with the schedules of earlier
// imports.
package cronfile
