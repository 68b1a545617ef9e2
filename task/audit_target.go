package task

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"
)

// maxAuditTarget is the maximum length of a target in bytes from LevelAuditTargets on. Any 1,000
// IDs take less than 12 KiB.
const maxAuditTarget = 16 << 10

// auditTargetLimit is the length at which a target is truncated.
func auditTargetLimit(level uint32) int {
	if level >= LevelAuditTargets {
		return maxAuditTarget
	}
	return maxAuditText
}

// auditIDsPrefix precedes the packed IDs at the end of a target. The IDs are part of the target,
// and not a field of their own, so that earlier versions can verify the record's hash.
const auditIDsPrefix = ", ids:"

// AuditTarget combines the names of an action's resources, its changes and a set of task IDs. Where
// a name or a change contains a separator, its space becomes a non-breaking one.
func AuditTarget(names string, changes []string, ids []ID) string {
	escape := func(text string, separators ...string) string {
		for _, separator := range separators {
			text = strings.ReplaceAll(text, separator, strings.Replace(separator, " ", "\u00a0", 1))
		}
		return text
	}

	target := escape(names, auditChangesPrefix, auditIDsPrefix)
	separator := auditChangesPrefix
	for _, change := range changes {
		target += separator + escape(change, auditChangesSeparator, auditIDsPrefix)
		separator = auditChangesSeparator
	}
	if len(ids) > 0 {
		target += auditIDsPrefix + packAuditIDs(ids)
	}
	return target
}

// packAuditIDs encodes a set of task IDs. Each run of consecutive IDs is two varints, the distance
// from the end of the previous run and the number of further IDs, and the list is in URL-safe
// base64. For example, the IDs 5, 6, 7 and 20 become the varints 5, 2, 13, 0:
//
//	5, 2    the run starts at 0+5, and has 2 further IDs, so it ends at 7
//	13, 0   the run starts at 7+13, and has no further IDs
func packAuditIDs(ids []ID) string {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	var packed []byte
	for previous := ID(0); len(ids) > 0; {
		more := 0
		for more+1 < len(ids) && ids[more+1] == ids[more]+1 {
			more++
		}

		packed = binary.AppendUvarint(packed, uint64(ids[0]-previous))
		packed = binary.AppendUvarint(packed, uint64(more))
		previous = ids[more]
		ids = ids[more+1:]
	}
	return base64.RawURLEncoding.EncodeToString(packed)
}

// The changes of an action follow the names in its target, and precede the packed IDs. They are
// part of the target for the same reason.
const (
	auditChangesPrefix    = ", changes: "
	auditChangesSeparator = "; "
)

// AuditTargetText returns the names in a target, without its changes and packed IDs.
func AuditTargetText(target string) string {
	text, _, _ := strings.Cut(target, auditIDsPrefix)
	text, _, _ = strings.Cut(text, auditChangesPrefix)
	return text
}

// AuditTargetChanges returns the changes in a target.
func AuditTargetChanges(target string) []string {
	text, _, _ := strings.Cut(target, auditIDsPrefix)
	_, list, found := strings.Cut(text, auditChangesPrefix)
	if !found {
		return nil
	}
	return strings.Split(list, auditChangesSeparator)
}

// AuditTargetHas reports whether the packed IDs of a target include id.
func AuditTargetHas(target string, id ID) bool {
	_, encoded, _ := strings.Cut(target, auditIDsPrefix)
	// A target may have been truncated. Its list is then valid up to the cut.
	packed, _ := base64.RawURLEncoding.DecodeString(encoded)

	for previous := ID(0); ; {
		distance, distanceLen := binary.Uvarint(packed)
		if distanceLen <= 0 {
			return false
		}
		more, moreLen := binary.Uvarint(packed[distanceLen:])
		first := previous + ID(distance)
		if moreLen <= 0 || id < first {
			return false
		}
		if uint64(id-first) <= more {
			return true
		}

		previous = first + ID(more)
		packed = packed[distanceLen+moreLen:]
	}
}
