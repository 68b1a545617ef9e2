package stepstream

import (
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func TestTableIsBoundedAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, result := newTable(), &pb.JournalEntry{Value: make([]byte, 1<<20)}
		for range 2 { // the second round needs everything that the first has taken
			const written, read = 0, 1
			results, streams := 0, make([]*stream, maxStreams)
			for id := range task.ID(maxStreams) {
				streams[id] = table.open("", id, name{})
			}
			if table.open("", maxStreams, name{}) != nil {
				t.Fatal("a full table has accepted a stream")
			}
			table.extend(streams[written], table.begin(streams[written], runID{1, 1}), [][]byte{{'a'}}, 1)
			for _, s := range streams[read+1:] {
				if table.setResult(s.id, s.name, 1, result); table.contents(s).result != nil {
					results++
				}
				table.close(s)
			}
			if results != maxResultBytes>>20 {
				t.Errorf("%d results of 1 MiB are kept", results)
			}
			table.close(streams[written])
			expect := func(after time.Duration, want int) {
				t.Helper()
				time.Sleep(after)
				if synctest.Wait(); len(table.byTask) != want {
					t.Fatalf("%d streams remain, want %d", len(table.byTask), want)
				}
			}
			expect(readerTTL, 2)
			expect(runTTL, 1)
			table.close(streams[read])
			expect(readerTTL, 0)
		}
	})
}
