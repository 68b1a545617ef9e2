// Package reconcile makes a cluster follow the files that package clusterfile has read. It applies what
// has changed in a file, and never undoes what someone has changed by hand.
//
// To tell the two apart, each object stores a declaration: its file's owner, and a digest of each field
// as the file last stated it. A field is then merged from three values, as in version control: the
// declared one, the file's and the cluster's (merge.go).
//
// Applying has two phases:
//
//  1. Cluster.Plan reads the objects, validates each change with a dry run, and writes nothing
//     (plan.go).
//  2. Plan.Apply writes each object together with its declaration, on the condition that the object is
//     still as it was read (apply.go).
//
// The second phase is not atomic, but each object is either wholly old or wholly new. After a failure,
// the same files therefore lead to the same result.
//
// A schedule file has no owner. Cluster.PlanSchedules uses the same phases, but the file wins.
//
// The phases know nothing about any kind of object. A resource (cluster.go) adapts each kind to them.
package reconcile
