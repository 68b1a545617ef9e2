package output

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestMerge checks that paging returns every chunk once and in order, for any distribution of chunks among members and any page size, and
// that the last page has the final chunks.
func TestMerge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var all []*pb.OutputChunk
		having := make([][]*pb.OutputChunk, 3)
		for token := range uint64(rapid.IntRange(0, 3).Draw(t, "leases")) {
			for sequence := range uint32(rapid.IntRange(1, 20).Draw(t, "chunks")) {
				c := &pb.OutputChunk{Token: token + 1, Sequence: sequence + 1, Data: bytes.Repeat([]byte("x"), rapid.IntRange(1, 50).Draw(t, "bytes"))}
				all = append(all, c)
				for _, member := range rapid.SliceOfNDistinct(rapid.IntRange(0, 2), 1, 2, rapid.ID).Draw(t, "members") {
					having[member] = append(having[member], c)
				}
			}
		}
		limit := rapid.IntRange(1, 200).Draw(t, "limit")
		// ask returns one member's response.
		ask := func(member int, after position, last bool) *pb.ReadOutputResponse {
			list := slices.DeleteFunc(slices.Clone(having[member]), func(c *pb.OutputChunk) bool { return positionOf(c).compare(after) <= 0 })
			if last {
				slices.Reverse(list)
			}
			left, more := limit, false
			for i, c := range list {
				if left -= len(c.GetData()); left < 0 && i > 0 {
					list, more = list[:i], true
					break
				}
			}
			if last {
				slices.Reverse(list)
			}
			return &pb.ReadOutputResponse{Chunks: list, More: more}
		}
		page := func(after position, last bool) ([]*pb.OutputChunk, bool) {
			var parts []*pb.ReadOutputResponse
			for member := range having {
				parts = append(parts, ask(member, after, last))
			}
			return merge(parts, limit, last)
		}
		if tail, more := page(position{}, true); more != (len(tail) < len(all)) || !slices.Equal(tail, all[len(all)-len(tail):]) || len(all) > 0 && len(tail) == 0 {
			t.Fatalf("the last %d of %d chunks, more: %t", len(tail), len(all), more)
		}
		var got []*pb.OutputChunk
		for after, more := (position{}), true; more; {
			var part []*pb.OutputChunk
			if part, more = page(after, false); len(part) == 0 && more {
				t.Fatal("an empty page isn't the last")
			}
			if got = append(got, part...); len(part) > 0 {
				after = positionOf(part[len(part)-1])
			}
		}
		if !slices.Equal(got, all) {
			t.Fatalf("got %d chunks, want %d", len(got), len(all))
		}
	})
}
