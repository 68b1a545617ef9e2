package activity

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"iter"
	"math"
	"strings"

	"github.com/rowlock/rowlock/task"
)

// stepFormat is the first byte of an encoded step. Steps are stored and sent to other members, so a
// change needs a new value, and this one must stay readable.
const stepFormat = 1

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errBadStep = errors.New("malformed step")
)

// interval identifies a step. Both values are seconds, and start is a multiple of length.
type interval struct{ length, start int64 }

func (i interval) end() int64 { return i.start + i.length }

// header describes a step.
type header struct {
	interval
	observed uint64 // seconds
	samples  uint64 // the sum of the sample grades of its 10-second steps; 0 if the backlog is unknown
	index    uint64 // the last log entry that it includes
}

// version orders the records of one interval by completeness. Each record has a subset of the
// interval's events, so more is better. The checksum breaks ties, so that all members choose the
// same record.
type version struct {
	events, observed, samples uint64
	checksum                  uint32
}

func (v version) exceeds(o version) bool {
	return cmp.Or(
		cmp.Compare(v.events, o.events), cmp.Compare(v.observed, o.observed), cmp.Compare(v.samples, o.samples),
		cmp.Compare(v.checksum, o.checksum),
	) > 0
}

// step is the immutable record of an interval. It stays encoded in memory.
//
// The encoding is stepFormat, the header's fields as varints, and the rows in order. A row is a
// byte of flags followed by the parts that the flags announce. Strings and histograms are prefixed
// with their lengths.
type step struct {
	header
	version version
	data    string
	body    string // the rows, a suffix of data
}

const (
	rowOther   = 1 << iota // the row has no kind
	rowQueue               // the queue's name follows; otherwise it is that of the previous row
	rowCounts              // six counts and two histograms follow
	rowBacklog             // six values follow
	rowFlags   = 1<<iota - 1
)

func (c *counts) fields() [6]*uint64 {
	return [...]*uint64{&c.enqueued, &c.completed, &c.deadLettered, &c.failed, &c.started, &c.ended}
}

func (b *backlog) fields() [6]*uint64 {
	return [...]*uint64{&b.pending, &b.running, &b.scheduled, &b.blocked, &b.dead, &b.oldestMillis}
}

// newStep encodes rows, which it may modify. It folds series until the step fits its tier's size
// limit.
func newStep(h header, rows []row, teams *task.Teams) *step {
	rows = combine(rows)
	limit := tiers[tierOf(h.length)].stepBytes
	data := encode(h, rows)
	// Each fold sorts all rows. To need fewer folds, start with the number of kinds (n/2) that fit
	// at the mean row size.
	for n := min(len(rows), 2*len(rows)*limit/len(data)); len(data) > limit; n = n * 7 / 8 {
		rows = fold(rows, n, n/2, teams)
		data = encode(h, rows)
	}
	s, err := parseStep(data)
	if err != nil {
		panic(err) // encode and parseStep disagree
	}
	return s
}

func encode(h header, rows []row) []byte {
	b := []byte{stepFormat}
	for _, v := range [...]uint64{uint64(h.length), uint64(h.start), h.observed, h.samples, h.index} {
		b = binary.AppendUvarint(b, v)
	}
	queue := ""
	for i := range rows {
		r := &rows[i]
		flags := len(b)
		b = append(b, 0)
		if r.queue != queue {
			b[flags] |= rowQueue
			b = appendString(b, r.queue)
			queue = r.queue
		}
		if r.other {
			b[flags] |= rowOther
		} else {
			b = appendString(b, r.kind)
		}
		if r.counts != (counts{}) {
			b[flags] |= rowCounts
			b = appendString(appendString(appendFields(b, r.counts.fields()), string(r.waited)), string(r.ran))
		}
		if r.backlog != (backlog{}) {
			b[flags] |= rowBacklog
			b = appendFields(b, r.backlog.fields())
		}
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendFields(b []byte, fields [6]*uint64) []byte {
	for _, f := range fields {
		b = binary.AppendUvarint(b, *f)
	}
	return b
}

// parseStep validates and copies an encoded step.
func parseStep(data []byte) (*step, error) {
	s := &step{data: string(data)}
	d := decoder{rest: s.data}
	format := d.uint()
	s.length = int64(d.uint())
	s.start = int64(d.uint())
	s.observed = d.uint()
	s.samples = d.uint()
	s.index = d.uint()
	tier := tierOf(s.length)
	if format != stepFormat || tier < 0 || len(data) > tiers[tier].stepBytes ||
		s.start < 0 || s.start > math.MaxInt64/2 || s.start%s.length != 0 || s.observed > uint64(s.length) {
		return nil, errBadStep
	}
	s.body = d.rest
	s.version = version{observed: s.observed, samples: s.samples, checksum: crc32.Checksum(data, castagnoli)}
	for r := (row{}); d.rest != ""; {
		d.row(&r)
		d.failed = d.failed || !r.waited.valid() || !r.ran.valid()
		s.version.events += r.events()
	}
	if d.failed {
		return nil, errBadStep
	}
	return s, nil
}

// rows yields the step's rows. The row is reused between iterations.
func (s *step) rows() iter.Seq[*row] {
	return func(yield func(*row) bool) {
		var r row
		for d := (decoder{rest: s.body}); d.rest != ""; {
			d.row(&r)
			if !yield(&r) {
				return
			}
		}
	}
}

// decoder reads without allocating. After an error, it is empty and returns zeros.
type decoder struct {
	rest   string
	failed bool
}

func (d *decoder) uint() (v uint64) {
	for i := range min(len(d.rest), binary.MaxVarintLen64) {
		b := d.rest[i]
		v |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			d.rest = d.rest[i+1:]
			return v
		}
	}
	*d = decoder{failed: true}
	return 0
}

func (d *decoder) string() (s string) {
	n := d.uint()
	if n > uint64(len(d.rest)) {
		*d = decoder{failed: true}
		return ""
	}
	s = d.rest[:n]
	d.rest = d.rest[n:]
	return s
}

// row replaces r, the previous row, with the next one.
func (d *decoder) row(r *row) {
	flags := d.uint()
	d.failed = d.failed || flags > rowFlags
	*r = row{series: series{queue: r.queue, other: flags&rowOther != 0}}
	if flags&rowQueue != 0 {
		r.queue = d.string()
	}
	if !r.other {
		r.kind = d.string()
	}
	if flags&rowCounts != 0 {
		for _, f := range r.counts.fields() {
			*f = d.uint()
		}
		r.waited = histogram(d.string())
		r.ran = histogram(d.string())
	}
	if flags&rowBacklog != 0 {
		for _, f := range r.backlog.fields() {
			*f = d.uint()
		}
	}
}

// histogram is a sparse task.Durations: for each bucket that is not empty, its number and its count
// as varints.
type histogram string

func pack(d *task.Durations) histogram {
	if d == nil {
		return ""
	}
	var b strings.Builder
	var scratch [2 * binary.MaxVarintLen64]byte
	for bucket, n := range d {
		if n != 0 {
			b.Write(binary.AppendUvarint(binary.AppendUvarint(scratch[:0], uint64(bucket)), n))
		}
	}
	return histogram(b.String())
}

func (h histogram) valid() bool {
	d := decoder{rest: string(h)}
	for d.rest != "" {
		if bucket, _ := d.uint(), d.uint(); bucket >= uint64(len(task.Durations{})) {
			return false
		}
	}
	return !d.failed
}

func (h histogram) addTo(total *task.Durations) {
	for d := (decoder{rest: string(h)}); d.rest != ""; {
		bucket := d.uint()
		total[bucket] += d.uint()
	}
}
