package reconcile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/internal/clusterfile"
)

// Difference is a field, or a part of one, in which the file and the cluster differ.
type Difference struct {
	// Field is the path in the file, such as spec.expression.
	Field   string  `json:"field"`
	Verdict Verdict `json:"verdict"`
	// Cluster and File are the values, as JSON. The empty string is the default.
	Cluster string `json:"cluster,omitempty"`
	File    string `json:"file,omitempty"`
	// Secret is set instead of the values if they may contain a payload or a URL.
	Secret bool `json:"secret,omitempty"`
}

// describe returns the parts in which the fields that have a verdict differ, ordered by field.
func describe(kind clusterfile.Kind, cluster, file values, verdicts map[string]Verdict) (all []Difference, err error) {
	for _, name := range slices.Sorted(maps.Keys(verdicts)) {
		if name == fieldURL && verdicts[name] == Unstated { // an export has no URL, and lacks nothing
			continue
		}
		stored, err := clusterfile.JSON(cluster.only(name).decode(kind))
		if err != nil {
			return nil, err
		}
		written, err := clusterfile.JSON(file.only(name).decode(kind))
		if err != nil {
			return nil, err
		}

		// The JSON hides some differences, such as the spacing of a payload.
		parts := compare("", stored, written)
		if len(parts) == 0 {
			parts = []Difference{{Field: name, Secret: true}}
		}
		for _, part := range parts {
			part.Verdict = verdicts[name]
			all = append(all, part)
		}
	}
	return all, nil
}

// compare returns the innermost values in which two compact JSON values differ. A payload, or an array
// whose length changes, is one value.
func compare(path string, cluster, file json.RawMessage) (parts []Difference) {
	if bytes.Equal(cluster, file) {
		return nil
	}
	if isPayload(path) {
		return []Difference{{Field: path, Secret: true}}
	}

	var clusterObject, fileObject map[string]json.RawMessage
	var clusterList, fileList []json.RawMessage
	switch {
	case json.Unmarshal(cluster, &clusterObject) == nil && json.Unmarshal(file, &fileObject) == nil:
		keys := slices.AppendSeq(slices.Collect(maps.Keys(clusterObject)), maps.Keys(fileObject))
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			below := strings.TrimPrefix(path+"."+key, ".")
			parts = append(parts, compare(below, clusterObject[key], fileObject[key])...)
		}
		return parts

	case json.Unmarshal(cluster, &clusterList) == nil && json.Unmarshal(file, &fileList) == nil &&
		len(clusterList) == len(fileList) && holdsTasks(path):
		for i := range clusterList {
			parts = append(parts, compare(fmt.Sprintf("%s[%d]", path, i), clusterList[i], fileList[i])...)
		}
		return parts

	case path == fieldURL || holdsTasks(path):
		return []Difference{{Field: path, Secret: true}}
	}
	return []Difference{{Field: path, Cluster: string(cluster), File: string(file)}}
}

// lastName returns the end of a path, such as tasks for workflow.tasks[1].
func lastName(path string) string {
	name := path[strings.LastIndexByte(path, '.')+1:]
	name, _, _ = strings.Cut(name, "[")
	return name
}

func isPayload(path string) bool {
	return slices.Contains([]string{"payload", "payload_json", "payload_base64"}, lastName(path))
}

// holdsTasks reports whether the value at a path consists of tasks, which have payloads.
func holdsTasks(path string) bool {
	holders := []string{"task", "workflow", "batch", "tasks", "on_success", "on_death", "on_complete"}
	top, _, _ := strings.Cut(path, ".")
	return clusterfile.Field(top) == "task" && slices.Contains(holders, lastName(path))
}
