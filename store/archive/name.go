package archive

import (
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"
)

// Suffix is the file name extension of archives.
const Suffix = ".rowlock"

// Name is the parsed name of an archive in a bucket. The names of one cluster and kind sort by
// timeline and then by index.
type Name struct {
	ClusterID string
	Kind      string
	Timeline  string
	First     uint64 // index of the first entry; log archives only
	Index     uint64 // index of the last entry covered
}

// Name returns the name of the archive that m describes.
func (m Manifest) Name() Name {
	return Name{ClusterID: m.ClusterID, Kind: m.Kind, Timeline: m.Timeline, First: m.FirstIndex, Index: m.Index}
}

// String returns the object name, `<cluster-id>/full/<timeline>-<index>.rowlock` or
// `<cluster-id>/log/<timeline>-<first>-<last>.rowlock`. Indexes are padded to 20 digits.
func (n Name) String() string {
	if n.Kind == Log {
		return path.Join(n.ClusterID, Log, fmt.Sprintf("%s-%020d-%020d%s", n.Timeline, n.First, n.Index, Suffix))
	}
	return path.Join(n.ClusterID, n.Kind, fmt.Sprintf("%s-%020d%s", n.Timeline, n.Index, Suffix))
}

var (
	fullName = regexp.MustCompile(`^([^/]+)/full/([0-9a-f]{16})-(\d{20})\.rowlock$`)
	logName  = regexp.MustCompile(`^([^/]+)/log/([0-9a-f]{16})-(\d{20})-(\d{20})\.rowlock$`)
)

// ParseName parses an object name. It reports false if s is not the name of an archive.
func ParseName(s string) (Name, bool) {
	if p := fullName.FindStringSubmatch(s); p != nil {
		index, err := strconv.ParseUint(p[3], 10, 64)
		return Name{ClusterID: p[1], Kind: Full, Timeline: p[2], Index: index}, err == nil && validClusterID(p[1])
	}
	p := logName.FindStringSubmatch(s)
	if p == nil {
		return Name{}, false
	}
	first, err1 := strconv.ParseUint(p[3], 10, 64)
	last, err2 := strconv.ParseUint(p[4], 10, 64)
	n := Name{ClusterID: p[1], Kind: Log, Timeline: p[2], First: first, Index: last}
	return n, err1 == nil && err2 == nil && validClusterID(p[1])
}

// Prefix returns the common name prefix of a cluster's archives of one kind, or of all kinds if
// kind is empty.
func Prefix(clusterID, kind string) string {
	return strings.TrimSuffix(path.Join(clusterID, kind), "/") + "/"
}
