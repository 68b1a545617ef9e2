package activity

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/task"
)

func randomStep(random *rand.Rand) (header, []row) {
	number := func() uint64 { return random.Uint64() >> (8 + random.IntN(57)) }
	durations := func() histogram {
		var d task.Durations
		for range random.IntN(6) {
			d[random.IntN(len(d))] = number()
		}
		return pack(&d)
	}
	names := []string{"", "a", "日本", recordMarker, strings.Repeat("x", 128)}
	length := tiers[random.IntN(len(tiers))].length
	h := header{containing(length, random.Int64N(1<<40)), random.Uint64N(uint64(length + 1)), number(), number()}
	rows := make([]row, random.IntN(20))
	for i := range rows {
		r := &rows[i]
		if r.queue, r.other = names[random.IntN(len(names))], random.IntN(3) == 0; !r.other {
			r.kind = names[random.IntN(len(names))]
		}
		if random.IntN(3) > 0 {
			r.counts, r.waited, r.ran = counts{number(), number(), number(), number(), number(), 1 + number()}, durations(), durations()
		}
		if random.IntN(2) == 0 {
			r.backlog = backlog{number(), number(), number(), number(), number(), number()}
		}
	}
	return h, combine(rows)
}

func decodedRows(s *step) (rows []row) {
	for r := range s.rows() {
		rows = append(rows, *r)
	}
	return rows
}

func TestRoundTrip(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		h, rows := randomStep(random)
		written := newStep(h, slices.Clone(rows), nil)
		var read []*step
		intact := readRecords(appendRecords([]byte(fileHeader), []*step{written}), func(s *step) { read = append(read, s) })
		if !intact || len(read) != 1 || read[0].header != h || !slices.Equal(decodedRows(read[0]), rows) {
			t.Fatalf("seed %d: wrote %v %v, read %v", seed, h, rows, read)
		}
		// A step from another member has no checksum. Whatever is accepted must be usable.
		data := []byte(written.data)
		data[random.IntN(len(data))] = byte(random.Uint32())
		if s, err := parseStep(data[:len(data)-random.IntN(2)]); err == nil {
			(&query{length: s.length, groupBy: byKind, limit: 1}).run([]*step{s})
		}
	}
}

// TestFormat1 pins the stored format, including the meaning of the histogram buckets.
func TestFormat1(t *testing.T) {
	data, _ := hex.DecodeString("726f776c6f636b20616374697669747920310a" + "ff737470270000001e952943" +
		"013c80a4a7da06320c6306046d61696c0473656e640102030500040002500409060708090adc0b")
	var steps []*step
	if !readRecords(data, func(s *step) { steps = append(steps, s) }) || len(steps) != 1 {
		t.Fatal("the file is not readable")
	}
	a := (&query{length: minute, groupBy: byKind, limit: 1}).run(steps)
	wantText(t, "[60] [50] [send=1] [2] [3] [5] [4] [2.359296] [6] [7] [8] [9] [10] [1.5]",
		ends(a), a.GetObservedSeconds(), groupTotals(a), a.GetCompleted(), a.GetDeadLettered(), a.GetFailedAttempts(), a.GetEnded(),
		a.GetRanMedianSeconds(), a.GetPending(), a.GetRunning(), a.GetScheduled(), a.GetBlocked(), a.GetDeadLetter(), a.GetOldestPendingSeconds())
}

// TestDamageLosesOneRecord changes each byte of a file, and truncates it at each length.
func TestDamageLosesOneRecord(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	var steps []*step
	for range 3 {
		h, rows := randomStep(random)
		steps = append(steps, newStep(h, rows, nil))
	}
	data := appendRecords([]byte(fileHeader), steps)
	for i := range data {
		n := 0
		take := func(s *step) {
			if n++; !slices.ContainsFunc(steps, func(o *step) bool { return *o == *s }) {
				t.Fatalf("byte %d: read a step that was not written", i)
			}
		}
		data[i] ^= 0x10
		if readRecords(data, take) || n < 2 {
			t.Fatalf("byte %d: the damage was not reported, or only %d steps were read", i, n)
		}
		data[i] ^= 0x10
		readRecords(data[:i], take)
	}
}

func TestDamagedFileIsRewritten(t *testing.T) {
	c := newCluster(t, 1)
	m := c.members[0]
	c.enqueue("q", "", 4)
	c.pass(time.Minute)
	m.stop()
	if err := appendFile(m.path, []byte(recordMarker+"torn")); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		m.start(len(c.log))
		m.wantEnqueued(4)
		m.stop()
	}
	wantText(t, "1", strings.Count(m.logged.String(), "cannot read all of the activity history"))
}

// TestSaveFails checks that the history stays available while it cannot be written, and is saved in full afterwards.
func TestSaveFails(t *testing.T) {
	for name, faults := range map[string][2]func(*member){
		"full":       {func(m *member) { m.diskFree = 1000 }, func(m *member) { m.diskFree = 1 << 40 }},
		"unwritable": {func(m *member) { os.Remove(m.path); _ = os.Mkdir(m.path, 0o700) }, func(m *member) { os.Remove(m.path) }},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 1)
			m := c.members[0]
			c.pass(10 * time.Second)
			faults[0](m)
			c.enqueue("q", "", 4)
			c.pass(30 * time.Second)
			m.wantEnqueued(4)
			wantText(t, "1", strings.Count(m.logged.String(), "cannot save the activity history"))
			faults[1](m)
			c.pass(10 * time.Second)
			m.crash()
			m.start(len(c.log))
			m.wantEnqueued(4)
		})
	}
}

func TestFileIsCompacted(t *testing.T) {
	c := newCluster(t, 1)
	m := c.members[0]
	for i := range 100 {
		c.enqueue(fmt.Sprintf("%0100d", i), "", 1)
	}
	for range 150 { // each round appends 30 KB, and expires the previous one
		c.now = c.now.Add(8 * 24 * time.Hour)
		m.save(m.record())
	}
	if info, err := os.Stat(m.path); err != nil || info.Size() > compactionSlack+100<<10 {
		t.Errorf("the file is not compacted: %v, %v", info, err)
	}
}
