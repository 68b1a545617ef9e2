// Package taskoption derives the list of task options from the API. view.Options copies them
// between the types that represent a task.
//
// An option is a field that the messages NewTask and Task both declare, apart from the payload and
// the fields that tie one task to its run time or to other tasks. Every copy of a task keeps its
// options.
//
// docs/ARCHITECTURE.md lists the steps to add an option. Retries, corrections, exports, imports,
// schedules, the in-memory client and the dashboard then keep it. TestTaskOptionsSurvive in
// test/e2e fails if a copy loses it.
package taskoption

import (
	"reflect"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// notOptions are the fields of both messages that each kind of copy handles in its own way.
var notOptions = []string{"payload", "run_at", "depends_on", "dependencies", "on_parent_failure", "ref", "batch_id"}

// All returns the options' names in protobuf and JSON, in the order in which NewTask declares them.
func All() (options []string) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[rowlockv1.NewTask]()) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		_, stored := reflect.TypeFor[rowlockv1.Task]().FieldByName(field.Name)
		if stored && field.IsExported() && !slices.Contains(notOptions, name) {
			options = append(options, name)
		}
	}
	return options
}
