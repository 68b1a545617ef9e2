package tasks

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/page"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// maxScan limits the tasks that one page examines. A page with few matches ends early and returns a
// cursor. For live tasks without a filter expression, the limit is maxLiveScan, because only the
// returned tasks are copied.
const (
	maxScan     = 10_000
	maxLiveScan = 131_072
	// maxScanBytes limits the size of the finished tasks that a page reads while it holds the
	// state's lock.
	maxScanBytes = 64 << 20
	// pageTime is how long a filtered page may scan regardless of maxScan. Most filters evaluate a
	// hundred times maxScan tasks in that time. A page with a slow filter ends after slowPage, even
	// if it has not reached maxScan.
	pageTime = 50 * time.Millisecond
	slowPage = 4 * pageTime
)

// listing is a validated ListTasks request.
type listing struct {
	queue, kind, worker string
	within              []string // the queues that the caller may search; nil means all
	states              []task.State
	batch               task.ID
	finished            bool // whether states are finished states
	newest              bool // most recently finished tasks first or, for live tasks, most recently enqueued
	quiet               task.Duration
	now                 task.Time // wall clock time, because state time does not advance in an idle cluster
	limit               int
	omit                bool
	filter              *filter.Filter
	at                  page.Cursor
}

// ListTasks returns a page of tasks. By default, live tasks are sorted by ID, and finished tasks by
// queue and then by finish time.
func (s *Service) ListTasks(ctx context.Context, req *pb.ListTasksRequest) (*pb.ListTasksResponse, error) {
	out, err := s.listTasks(ctx, req)
	if err == nil && !req.GetOmitPayload() {
		err = addJournals(ctx, s.node, out.GetTasks()...)
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

func (s *Service) listTasks(ctx context.Context, req *pb.ListTasksRequest) (*pb.ListTasksResponse, error) {
	l, err := newListing(req)
	if err != nil {
		return nil, err
	}
	if l.within, err = permit.From(ctx).Search(l.queue, l.filter); err != nil {
		return nil, err
	}
	l.now = s.now().UnixMicro()
	out := &pb.ListTasksResponse{Lag: node.Lag(s.node, req)}
	if (l.newest && l.finished) || !l.filter.All() {
		p := &taskPage{listing: l, until: search.Until(ctx)}
		read := p.readWhere
		if l.newest && l.finished {
			read = p.readNewest
		}
		if err := read(ctx, s.node, req.GetStale()); err != nil {
			return nil, err
		}
		out.Tasks = p.tasks
		out.NextCursor = p.next
		out.Position = p.from.String()
		out.Visited = uint64(p.seen + p.skipped)
		return out, nil
	}
	err = s.node.Read(ctx, req.GetStale(), func(v *raftfsm.View) error {
		p := &taskPage{listing: l}
		out.Position = v.WatchPosition().String()
		if l.finished {
			err = p.readFinished(v)
		} else {
			err = p.readLive(v)
		}
		out.Tasks = p.tasks
		out.NextCursor = p.next
		out.Visited = uint64(p.seen)
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

func newListing(req *pb.ListTasksRequest) (l listing, err error) {
	l = listing{queue: req.GetQueue(), kind: req.GetKind(), worker: req.GetWorkerId(), omit: req.GetOmitPayload()}
	if l.queue != "" {
		if err := message.CheckQueue("", "queue", l.queue); err != nil {
			return l, err
		}
	}
	if l.limit, err = page.Limit(req.GetLimit()); err != nil {
		return l, err
	}
	if l.filter, err = search.Compile("where", req.GetWhere()); err != nil {
		return l, err
	}
	if name := req.GetWaitingFor(); name != "" {
		if l.filter, err = waitingFor(name, req.GetWhere()); err != nil {
			return l, err
		}
	}
	if l.quiet, err = message.Microseconds("", "older_than_seconds", req.GetOlderThanSeconds()); err != nil {
		return l, err
	}
	if req.GetBatchId() != "" {
		if l.batch, err = message.BatchID("batch_id", req.GetBatchId()); err != nil {
			return l, err
		}
	}
	for i, w := range req.GetStates() {
		st, err := message.RequestedState(i, w)
		if err != nil {
			return l, err
		}
		if i > 0 && st.Finished() != l.finished {
			return l, fault.Invalid("states mixes finished states (completed, cancelled) with others: list them separately")
		}
		l.finished = st.Finished()
		if !slices.Contains(l.states, st) {
			l.states = append(l.states, st)
		}
	}
	if l.quiet > 0 {
		if l.finished || (len(l.states) > 0 && !slices.Equal(l.states, []task.State{task.Running})) {
			return l, fault.Invalid("older_than_seconds applies only to running tasks: omit states or set it to running")
		}
		l.states = []task.State{task.Running}
	}
	slices.Sort(l.states)
	l.newest = req.GetNewestFirst()
	kind := page.LiveTasks
	switch {
	case l.newest && l.finished:
		kind = page.NewestFinishedTasks
	case l.newest:
		kind = page.NewestLiveTasks
	case l.finished:
		kind = page.FinishedTasks
	}
	words := []string{l.queue, l.kind, l.worker, strconv.FormatInt(l.quiet, 10)}
	if !l.filter.All() {
		words = append(words, l.filter.String())
	}
	if l.batch != 0 {
		words = append(words, "batch", l.batch.String())
	}
	query := page.Hash(l.states, words...)
	l.at, err = page.Parse(req.GetCursor(), kind, query)
	return l, err
}

// waitingFor returns the filter for the tasks that wait for a signal or mailbox and match where,
// which is valid or empty.
func waitingFor(name, where string) (*filter.Filter, error) {
	if err := message.CheckEntryName(name); err != nil {
		return nil, fault.Invalid("waiting_for: %v", err)
	}
	expression := `state == "blocked" && ` + strconv.Quote(name) + " in waiting_for"
	if strings.TrimSpace(where) != "" {
		expression += " && (" + where + "\n)"
	}
	return search.Compile("where", expression)
}

// historyRange returns the sequences of a queue's history that the list must read.
func (l *listing) historyRange(v *raftfsm.View, q *task.Queue) (from, before uint64) {
	selected := (l.queue == "" || q.Name == l.queue) && (l.within == nil || task.MatchAnyQueue(l.within, q.Name))
	if !selected {
		return 0, 0
	}
	return v.HistoryRange(q, cmp.Or(l.batch, l.filter.Batch()))
}

// taskPage is a page of tasks that is being filled.
type taskPage struct {
	listing
	tasks     []*pb.Task
	next      string
	bytes     int
	seen      int
	scanned   int               // bytes of the finished tasks that readHistory has read
	members   uint64            // tasks of the batch that readHistory has read, on this and earlier pages
	held      int               // bytes of the finished tasks that readNewest has read ahead
	skipped   int               // finished tasks that were skipped without being decoded
	from      task.Position     // where a filtered page began; its tasks may be newer
	prefilter raftfsm.Prefilter // rejects finished tasks before they are decoded
	until     time.Time         // the deadline of a page that is read in pieces, or zero
	pacer     cpuquota.Pacer    // of readNewest

	// The remaining fields are set for a search.
	yield                        time.Time // when the page ends; replaces maxScan
	preview                      int       // maximum bytes of each payload; 0 means no limit
	finishedSince, finishedUntil task.Time // the part of the history to read; 0 means unbounded
}

// pastDeadline reports whether the request must stop scanning in order to respond in time.
func (p *taskPage) pastDeadline() bool { return !p.until.IsZero() && time.Now().After(p.until) }

// full reports whether the page has reached a limit on its tasks, size, scanned tasks or time.
func (p *taskPage) full() bool {
	return len(p.tasks) >= p.limit || p.bytes > message.MaxReply || p.scannedEnough() || p.pastDeadline()
}

func (p *taskPage) scannedEnough() bool {
	if p.yield.IsZero() {
		return p.seen >= maxScan || p.scanned >= maxScanBytes
	}
	return time.Now().After(p.yield)
}

func (p *taskPage) add(t *task.Task) {
	if p.preview > 0 {
		short := *t
		short.Payload = slices.Clone(t.Payload[:min(len(t.Payload), p.preview)])
		short.Result = nil
		short.ResultTypes = nil
		short.Errors = slices.Clone(t.Errors)
		for i := range short.Errors {
			short.Errors[i].Detail = ""
		}
		t = &short
	}
	p.tasks = append(p.tasks, message.ViewTask(t, p.omit))
	p.bytes += message.ReplySize(t, p.omit)
	if !p.omit && p.preview == 0 { // an export reads the rest of each journal before it writes the page
		p.bytes += max(t.Journal.Bytes-task.JournalPageBytes, 0)
	}
}

func (p *taskPage) setNext(a, b uint64) {
	c := p.at
	c.A = a
	c.B = b
	p.next = c.String()
}

// liveStates are the default states of a list request.
var liveStates = []task.State{task.Scheduled, task.Blocked, task.Pending, task.Running, task.DeadLetter}

func (p *taskPage) readLive(v *raftfsm.View) error {
	filter := task.ListFilter{
		Queue: p.queue, Kind: p.kind, States: p.states, Worker: p.worker, After: task.ID(p.at.A), Limit: p.limit, Scan: maxLiveScan,
		OmitPayload: p.omit, Batch: p.batch, Within: p.within, Bytes: 2 * message.MaxReply,
	}
	if p.newest {
		filter.After = 0
		filter.Below = task.ID(p.before())
		filter.Backwards = true
	}
	if len(p.states) == 0 {
		filter.States = liveStates
	}
	if p.quiet > 0 {
		filter.QuietFor = max(v.Now(), p.now) - p.quiet
	}
	tasks, next := v.List(filter)
	seen := len(tasks)
	if next != 0 && seen < p.limit {
		seen = maxLiveScan
	}
	defer func() { p.seen = seen }()
	for i := range tasks {
		if p.full() {
			next = tasks[i-1].ID
			break
		}
		t := tasks[i]
		if t.PayloadOnDisk && !p.omit {
			var err error
			if t, _, err = v.Task(t.ID); err != nil {
				return err
			}
		}
		p.add(&t)
	}
	if next != 0 {
		p.setNext(uint64(next), 0)
	}
	return nil
}

// before returns the exclusive upper bound on IDs for a newest-first page of live tasks.
func (p *taskPage) before() uint64 {
	if p.at.A == 0 {
		return math.MaxUint64
	}
	return p.at.A
}

// readFinished reads the queues' histories, starting at the cursor's queue and sequence. A list of
// a batch ends once it has passed as many members as the batch counts as finished.
func (p *taskPage) readFinished(v *raftfsm.View) error {
	p.members, _ = strconv.ParseUint(p.at.Name, 10, 64) // 0 on the first page
	allMembers := uint64(math.MaxUint64)
	if batch, ok := v.Batch(p.batch); ok {
		allMembers = batch.Counts.Completed + batch.Counts.Cancelled
	}

	for number := uint32(max(p.at.A, 1)); ; number++ {
		q, ok := v.QueueByNumber(number)
		if !ok {
			return nil
		}
		from, before := p.historyRange(v, &q)
		if uint64(number) == p.at.A {
			from = max(from, p.at.B)
		}
		if err := p.readHistory(v, number, from, before, allMembers); err != nil || p.next != "" {
			return err
		}
	}
}

func (p *taskPage) readHistory(v *raftfsm.View, queue uint32, from, before, allMembers uint64) error {
	for from < before && p.members < allMembers {
		if p.full() {
			if p.batch != 0 {
				p.at.Name = strconv.FormatUint(p.members, 10)
			}
			p.setNext(uint64(queue), from)
			return nil
		}
		step := min(256, before-from)
		tasks, err := v.FinishedFrom(queue, from, int(step))
		if err != nil {
			return err
		}
		if len(tasks) == 0 { // the range is empty, or has only deleted tasks that are still on disk
			from += step
			p.seen += int(step)
		}
		for i := range tasks {
			t := &tasks[i]
			if p.full() || p.members == allMembers {
				break
			}
			p.seen++
			p.scanned += t.Size()
			from = t.HistorySequence + 1
			if t.Batch == p.batch {
				p.members++
			}
			if p.matches(t) {
				p.add(t)
			}
		}
	}
	return nil
}

func (p *taskPage) matches(t *task.Task) bool {
	return slices.Contains(p.states, t.State) && (p.kind == "" || t.Kind == p.kind) && (p.worker == "" || t.Worker == p.worker) &&
		(p.batch == 0 || t.Batch == p.batch)
}

// readWhere fills a page with the tasks that match a filter. The page is not a snapshot, because
// the member continues to apply entries while the filter is evaluated.
func (p *taskPage) readWhere(ctx context.Context, n node.Reader, stale bool) error {
	scan := raftfsm.Scan{
		Queue: p.queue, Kind: p.kind, States: p.states, Payload: !p.omit, Within: p.within, Batch: p.batch,
		At: task.OperationCursor{A: p.at.A, B: p.at.B},
	}
	if len(p.states) == 0 {
		scan.States = liveStates
	}
	if p.newest {
		scan.At = task.BackwardsFrom(task.ID(p.before()))
	}
	s := search.New(n, scan, p.filter, time.UnixMicro(p.now))
	s.Stale = stale
	defer func() {
		p.from = s.From
		p.seen = int(s.Visited)
	}()
	within, cancel := context.WithDeadline(ctx, p.until)
	defer cancel()
	full := false
	begin := time.Now()
	keepScanning := func() bool {
		if !p.yield.IsZero() {
			return !full && !s.Scan.End && (!s.Began || !p.full())
		}
		took := time.Since(begin)
		return !full && !s.Scan.End && (!s.Began || (((s.Visited < maxScan && took < slowPage) || took < pageTime) && !p.pastDeadline()))
	}
	for keepScanning() {
		err := s.Chunk(ctx, within, p.limit-len(p.tasks), func(t *task.Task) bool {
			if p.selects(t, s.Scan.Now) {
				p.add(t)
			}
			full = p.full()
			return !full
		})
		// After a timeout with some progress, the next page continues the scan.
		if err != nil && (s.Visited == 0 || ctx.Err() != nil || within.Err() == nil) {
			return err
		}
	}
	if !s.Scan.End {
		p.setNext(s.Scan.At.A, s.Scan.At.B)
	}
	return nil
}

// selects applies the conditions that raftfsm.Scan does not support.
func (p *taskPage) selects(t *task.Task, now task.Time) bool {
	if p.worker != "" && (t.Worker != p.worker || (t.State != task.Running && !t.State.Finished())) {
		return false
	}
	if p.batch != 0 && t.Batch != p.batch {
		return false
	}
	return p.quiet == 0 || (t.State == task.Running && max(t.StartedAt, t.Progress.At) < now-p.quiet)
}
