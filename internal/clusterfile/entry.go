package clusterfile

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Kind is a kind of object that a file can declare.
type Kind string

// The kinds.
const (
	KindQuota    Kind = "quota"
	KindQueue    Kind = "queue"
	KindAlert    Kind = "alert"
	KindSchedule Kind = "schedule"
)

// Kinds lists the kinds in the order in which they are stored. Limits come before the work that they
// limit, and alerts before the schedules that they watch.
var Kinds = []Kind{KindQuota, KindQueue, KindAlert, KindSchedule}

// NewDefinition returns an empty message for the fields of an object of this kind.
func (k Kind) NewDefinition() proto.Message {
	switch k {
	case KindQuota:
		return &rowlockv1.QuotaLimits{}
	case KindQueue:
		return &rowlockv1.QueueSettings{}
	case KindAlert:
		return &rowlockv1.PutAlertRequest{}
	default:
		return &rowlockv1.PutScheduleRequest{}
	}
}

// section returns the key of the kind's list in a file.
func (k Kind) section() string { return string(k) + "s" }

// nameKey returns the key that names an entry of this kind.
func (k Kind) nameKey() string {
	if k == KindQuota {
		return "pattern"
	}
	return "name"
}

// File is a cluster file, or one of its YAML documents.
type File struct {
	// Owner marks the objects that the file declares. No other file may have it.
	Owner   string
	Entries []Entry
	At      Position
}

// Entry is what a file states about one object.
type Entry struct {
	Kind Kind
	Name string
	// Definition has the type of Kind.NewDefinition.
	Definition proto.Message
	// Stated lists the fields that the entry has, as Field names them. It includes those that have
	// their default, which Definition cannot tell from the omitted ones.
	Stated []string
	At     Position
}

// Position is a line of a file. Path is empty for text that the user has not written.
type Position struct {
	Path string
	Line int
}

func (p Position) String() string { return fmt.Sprintf("%s: line %d", p.Path, p.Line) }

// Field returns the name under which a field of a definition is compared. A schedule's task, workflow
// and batch are alternatives, so they count as one field.
func Field(name string) string {
	if name == "workflow" || name == "batch" {
		return "task"
	}
	return name
}
