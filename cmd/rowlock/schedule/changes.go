package schedule

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// changedFields returns the paths of the fields in which two schedules differ, as in a schedule
// file. It returns no values, because a payload may be large or secret.
func changedFields(from, to *rowlockv1.Schedule) ([]string, error) {
	var texts [2]json.RawMessage
	for i, s := range []*rowlockv1.Schedule{from, to} {
		d, err := define(s)
		if err != nil {
			return nil, err
		}
		if texts[i], err = json.Marshal(d); err != nil {
			return nil, err
		}
	}
	fields := differences("", texts[0], texts[1])
	if len(fields) == 0 && from.GetDescription() != to.GetDescription() {
		return []string{"description"}, nil // a put would now enable behavior that the stored schedule lacks
	}
	return fields, nil
}

// differences returns the paths at which two compact JSON values differ. A payload, or an array
// whose length changes, is one field.
func differences(path string, a, b json.RawMessage) (paths []string) {
	if bytes.Equal(a, b) {
		return nil
	}
	var x, y map[string]json.RawMessage
	var first, second []json.RawMessage
	switch {
	case strings.HasSuffix(path, ".payload") || strings.HasSuffix(path, ".payload_json"):
	case json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil:
		keys := slices.AppendSeq(slices.Collect(maps.Keys(x)), maps.Keys(y))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			paths = append(paths, differences(strings.TrimPrefix(path+"."+key, "."), x[key], y[key])...)
		}
	case json.Unmarshal(a, &first) == nil && json.Unmarshal(b, &second) == nil && len(first) == len(second):
		for i := range first {
			paths = append(paths, differences(fmt.Sprintf("%s[%d]", path, i), first[i], second[i])...)
		}
	}
	if len(paths) == 0 {
		return []string{path}
	}
	return paths
}
