package logarchive

import (
	"fmt"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// Segment describes a log archive, as far as a listing shows.
type Segment struct {
	Name        string // object name
	First, Last uint64 // indexes of the first and last entries
	Size        int64  // object size in bytes
	archive     archive.Name
}

// Full describes a full backup, as far as a listing shows.
type Full struct {
	Name      string // object name
	ClusterID string
	Timeline  string
	Index     uint64 // index of the last entry included
	Size      int64
}

// TimelineName formats a timeline as it appears in names and manifests.
func TimelineName(timeline uint64) string { return fmt.Sprintf("%016x", timeline) }

// parse parses an object's name. It reports false unless it is a valid name of a full backup or log
// archive.
func parse(o bucket.Info) (n archive.Name, ok bool) {
	n, ok = archive.ParseName(o.Name)
	if n.Kind == archive.Log && (n.First == 0 || n.Index < n.First) {
		return n, false
	}
	return n, ok
}
