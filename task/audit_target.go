package task

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"
)

// LevelAuditTargets is the feature level from which the target of an audit record may be long enough to list a request's tasks.
const LevelAuditTargets = level5

// maxAuditTarget is the limit of a target from LevelAuditTargets. Any 1,000 IDs take less than 12 KiB.
const maxAuditTarget = 16 << 10

// auditIDsPrefix precedes the packed IDs at the end of a target. They are part of the target, and not a field of their own, so that
// earlier versions can verify the record's hash.
const auditIDsPrefix = ", ids:"

// AuditTarget appends a set of task IDs to the text of a target. Each run of consecutive IDs is two varints, the distance from the end of
// the previous run and the number of further IDs, and the list is in URL-safe base64.
func AuditTarget(text string, ids []ID) string {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	var packed []byte
	for previous := ID(0); len(ids) > 0; {
		more := 0
		for more+1 < len(ids) && ids[more+1] == ids[more]+1 {
			more++
		}
		packed = binary.AppendUvarint(binary.AppendUvarint(packed, uint64(ids[0]-previous)), uint64(more))
		previous, ids = ids[more], ids[more+1:]
	}
	return text + auditIDsPrefix + base64.RawURLEncoding.EncodeToString(packed)
}

// AuditTargetText returns a target without its packed IDs.
func AuditTargetText(target string) string {
	text, _, _ := strings.Cut(target, auditIDsPrefix)
	return text
}

// AuditTargetHas reports whether the packed IDs of a target include id.
func AuditTargetHas(target string, id ID) bool {
	_, encoded, _ := strings.Cut(target, auditIDsPrefix)
	packed, _ := base64.RawURLEncoding.DecodeString(encoded) // a truncated list is valid up to the cut
	for previous := ID(0); ; {
		distance, n := binary.Uvarint(packed)
		if n <= 0 {
			return false
		}
		more, k := binary.Uvarint(packed[n:])
		first := previous + ID(distance)
		if k <= 0 || id < first {
			return false
		}
		if uint64(id-first) <= more {
			return true
		}
		previous, packed = first+ID(more), packed[n+k:]
	}
}

// auditTargetLimit is the length at which a target is truncated.
func (m *Machine) auditTargetLimit() int {
	if m.level >= LevelAuditTargets {
		return maxAuditTarget
	}
	return maxAuditText
}
