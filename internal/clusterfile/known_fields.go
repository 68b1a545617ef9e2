package clusterfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/input/fields"
)

// scheduleFields are the settings of a schedule, apart from its name. The request that a file is read
// into also has status fields, which it ignores.
var scheduleFields = strings.Fields("spec task workflow batch misfire overlap deadline_seconds history_ticks max_runs max_failures paused")

// unusableFields are the fields of a task or dependency that refer to one moment or to existing
// tasks, so that no schedule can use them.
var unusableFields = []string{"run_at", "depends_on", "task_id", "batch_id", "added_by"}

// explainUnknown corrects an error of the request's reader for the format of a schedule file.
func explainUnknown(err error) error {
	unknown, ok := errors.AsType[*fields.UnknownError](err)
	if !ok {
		return err
	}
	if _, nested := errors.AsType[*fields.Error](err); !nested {
		unknown.Known = "name " + strings.Join(scheduleFields, " ")
	}
	if unknown.Name == "cron" { // the name of the flag
		unknown.Where = `{"spec": {"expression": …}}`
		return unknown
	}
	return err
}

// listKnownFields adds to an error about an unknown field the fields that its object can have.
func listKnownFields(err error) error {
	unknown, ok := errors.AsType[*fields.UnknownError](err)
	if !ok {
		return err
	}
	known := slices.DeleteFunc(strings.Fields(unknown.Known), func(name string) bool { return slices.Contains(unusableFields, name) })
	return fmt.Errorf("%w; the known fields are %s", err, strings.Join(known, ", "))
}
