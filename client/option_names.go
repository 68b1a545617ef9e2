package client

import (
	"cmp"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// optionNames maps the API's field names, without their parent message, to the Go options and
// struct fields that set them. Error messages use the Go names. The fields of tasks and queue
// settings are listed only if regularName does not give their name.
var optionNames = map[string]string{
	// Tasks
	"payload": "the payload", "payload_json": "", "ttl_seconds": "TTL", "unique_key": "Unique", "unique_window_seconds": "UniqueFor",
	"debounce_max_seconds": "the limit of Debounce", "singleton_key": "Singleton", "sticky_key": "Sticky", "labels": "Label",
	"dependencies": "DependsOnFailure or DependsOnEnd", "on_parent_failure": "CancelOnParentFailure", "batch_id": "InBatch",
	"ref": "the name in the graph", "added_by": "WithLease", "on_failure": "OnFinalFailure",
	"on_failure.kind": "the kind of OnFinalFailure", "on_failure.queue": "the queue of OnFinalFailure", "former_kinds": "the former kinds",
	// Batches
	"on_success": "OnSuccess", "on_death": "OnDeath", "on_complete": "OnComplete", "idle_timeout_seconds": "IdleTimeout",
	// Schedules
	"expression": "the expression", "time_zone": "InZone", "jitter_seconds": "WithJitter", "start_at": "StartingAt", "end_at": "EndingAt",
	"misfire.policy": "OnMisfire", "misfire.catch_up_ticks": "CatchUp", "misfire.grace_seconds": "MisfireGrace", "overlap": "OnOverlap",
	"history_ticks": "KeepTicks", "max_runs": "EndAfterRuns", "max_failures": "EndAfterFailures", "deadline_seconds": "SucceedWithin",
}

var (
	fieldWord = regexp.MustCompile(`[a-z]+(?:_[a-z]+)*(?:\[\d+\])?(?:\.[a-z]+(?:_[a-z]+)*(?:\[\d+\])?)*`)
	// fieldHolder matches the parent message at the start of a field path. It captures the parent
	// if the request can have several.
	fieldHolder = regexp.MustCompile(`^(?:(?:task|spec|settings)\.|(on_success|on_death|on_complete|tasks\[\d+\])\.)`)
)

// optionName returns the Go name for an API field path, or "" if it is unknown.
func optionName(field string) string {
	holder := ""
	if at := fieldHolder.FindStringSubmatch(field); at != nil {
		field = field[len(at[0]):]
		holder = at[1]
		if optionNames[holder] != "" {
			holder = optionNames[holder]
		}
		if holder != "" {
			holder += ": "
		}
	}
	if name := cmp.Or(optionNames[field], regularName(field)); name != "" {
		return holder + name
	}
	return ""
}

// regularName returns a field path of a task or of queue settings in camel case, without the suffix
// "_seconds". It returns "" for any other text, and for a path that starts with a field in
// optionNames.
func regularName(path string) (name string) {
	first, _, nested := strings.Cut(path, ".")
	f := view.Field(first, &rowlockv1.NewTask{}, &rowlockv1.QueueSettings{})
	if _, listed := optionNames[first]; listed || f == nil || (nested && (f.Message() == nil || f.IsMap())) {
		return ""
	}
	for word := range strings.SplitSeq(strings.ReplaceAll(strings.TrimSuffix(path, "_seconds"), ".", "._"), "_") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	return name
}

// withOptionNames replaces API field names with Go names in an InvalidArgument error. A name that
// is also an ordinary word is replaced only at the start of the message. Quoted text is the
// caller's input, and is left unchanged.
func withOptionNames(err error) error {
	e, ok := err.(*Error) //nolint:errorlint // a wrapped error is returned unchanged
	if !ok || e.Code != codes.InvalidArgument {
		return err
	}
	renamed := *e
	parts := strings.Split(e.Message, `"`)
	for i := 0; i < len(parts); i += 2 {
		var text strings.Builder
		end := 0
		for _, at := range fieldWord.FindAllStringIndex(parts[i], -1) {
			word := parts[i][at[0]:at[1]]
			if name := optionName(word); name != "" && (strings.ContainsAny(word, "_.") || (i == 0 && at[0] == 0)) {
				text.WriteString(parts[i][end:at[0]] + name)
				end = at[1]
			}
		}
		parts[i] = text.String() + parts[i][end:]
	}
	renamed.Message = strings.Join(parts, `"`)
	return &renamed
}
