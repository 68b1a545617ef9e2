package access

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/changes"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// An audit record says what its request changed. For a resource with settings, Config.Describe
// compares them before and after. Any other record has the request's options, which this file finds.

// notOptions has the fields of requests that are in the record's action, target or reason already,
// or that only say under which conditions the request applies.
var notOptions = map[string]bool{
	"action": true, "id": true, "ids": true, "task_id": true, "name": true, "queue": true, "unique_key": true,
	"pattern": true, "worker": true, "member": true, "target": true, "header": true, "data": true, "reason": true,

	"request_id": true, "request_ids": true, "cluster_id": true, "feature_level": true, "expected": true, "seen_at": true,
	"keep_dependencies": true, "unfinished_only": true, "only_state": true, "etag": true, "declared": true,
}

// requestOptions returns the options of a request, such as the new priority of corrected tasks.
func requestOptions(request proto.Message) []string {
	var parts []changes.Settings
	switch request := request.(type) {
	case *pb.ImportTasksRequest: // its tasks are contents, not options
	case interface{ GetCorrections() []*pb.Correction }:
		for _, correction := range request.GetCorrections() {
			parts = append(parts, changes.Of(correction))
		}
	default:
		parts = append(parts, changes.Of(request))
	}

	for _, part := range parts {
		for path := range part {
			first, _, _ := strings.Cut(path, ".")
			last := path[strings.LastIndexByte(path, '.')+1:]
			if notOptions[first] || notOptions[last] {
				delete(part, path)
			}
		}
	}
	return changes.Options(parts...)
}
