package output

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
)

// Each team appends to segments of its own, and a full store removes the oldest segment of the team
// that has the most output. A team that writes too much therefore loses only its own output.

// maxActive limits the segments that are being appended to. Further teams share the segments of
// team 0.
const maxActive = 32

// teamNumber identifies a team in file names. It is 0 for the empty name.
func teamNumber(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

func segmentName(number uint64, team uint32) string {
	if team == 0 {
		return fmt.Sprintf("%016x%s", number, suffix)
	}
	return fmt.Sprintf("%016x-%08x%s", number, team, suffix)
}

// parseSegmentName accepts only the names that segmentName returns, because a segment is deleted
// when it expires.
func parseSegmentName(name string) (number uint64, team uint32, ok bool) {
	first, second, _ := strings.Cut(strings.TrimSuffix(name, suffix), "-")
	number, _ = strconv.ParseUint(first, 16, 64)
	wide, _ := strconv.ParseUint(second, 16, 32)
	return number, uint32(wide), segmentName(number, uint32(wide)) == name
}

// active reports whether records can be appended to the segment.
func (s *segment) active() bool { return !s.sealed && s.end < largeSegment }

// activeOf returns the segment to which a team appends. If there is none, it returns the team for
// which to create one. The caller must hold s.mu.
func (s *Store) activeOf(team uint32) (*segment, uint32) {
	others := 0
	for _, segment := range slices.Backward(s.segments) {
		if !segment.active() {
			continue
		}
		if segment.team == team {
			return segment, team
		}
		others++
	}
	if others >= maxActive && team != 0 {
		return s.activeOf(0)
	}
	return nil, team
}

// sealIfFull seals the largest active segment once they add up to the size of one segment, which
// bounds the indexes in memory. The caller must hold s.mu.
func (s *Store) sealIfFull() {
	var largest *segment
	total := int64(0)
	for _, segment := range s.segments {
		if segment.sealed {
			continue
		}
		total += segment.end
		if largest == nil || segment.end > largest.end {
			largest = segment
		}
	}
	if total >= min(max(s.config.Bytes/segments, minSegment), largeSegment) {
		s.seal(largest)
	}
}

// victim returns the index of the oldest segment of the team that has the most output. The caller
// must hold s.mu.
func (s *Store) victim() (index int) {
	held := map[uint32]int64{}
	for _, segment := range s.segments {
		held[segment.team] += segment.size
	}
	for i, segment := range s.segments {
		if held[segment.team] > held[s.segments[index].team] {
			index = i
		}
	}
	return index
}
