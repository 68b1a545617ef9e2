package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
)

// snapshots implements raft.SnapshotStore. The only snapshot is the state file. Its index, term and
// configuration are read from the file's position, so raft and the file cannot disagree about the
// file's contents.
type snapshots struct {
	sending   *atomic.Int32 // number of snapshots being sent
	store     *store.Store
	compactor *compactor
	metrics   *metrics
	dir       string

	mu       sync.Mutex // guards received
	received *image     // verified snapshot from the leader that is not installed yet
}

// image is a state file that was received from a leader.
type image struct {
	id       string
	path     string
	position store.Position
	began    time.Time // when the first byte arrived
}

var _ raft.SnapshotStore = (*snapshots)(nil)

// snapshotMeta returns the metadata of the state file at position p.
func snapshotMeta(p store.Position) *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax,
		ID:      fmt.Sprintf("state-%d-%d", p.Term, p.Index),
		Index:   p.Index, Term: p.Term,
		Configuration: raft.DecodeConfiguration(p.Configuration), ConfigurationIndex: p.ConfigurationIndex,
	}
}

// List returns the state file as the only snapshot, or no snapshot before the first checkpoint.
func (s *snapshots) List() ([]*raft.SnapshotMeta, error) {
	p := s.store.Position()
	if p.Index == 0 || len(p.Configuration) == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{snapshotMeta(p)}, nil
}

// Open opens the received snapshot if it has the given ID. Otherwise it opens the current state
// file, which may be newer than the snapshot that List reported.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	received := s.received
	s.mu.Unlock()
	if received != nil && received.id == id {
		f, err := os.Open(received.path)
		if err != nil {
			return nil, nil, fmt.Errorf("open received state: %w", err)
		}
		return snapshotMeta(received.position), f, nil
	}
	view, err := s.store.View()
	if err != nil {
		return nil, nil, err
	}
	p := view.Position()
	if p.Index == 0 || len(p.Configuration) == 0 {
		view.Close()
		return nil, nil, errors.New("nothing has been checkpointed yet")
	}
	m := snapshotMeta(p)
	m.Size = view.Size()
	return m, &snapshotStream{snapshots: s, view: view, release: s.compactor.hold(p.Index)}, nil
}

// snapshotStream reads the state file for a follower. It pins the log entries after the snapshot,
// which the follower needs once it has loaded the snapshot.
type snapshotStream struct {
	snapshots *snapshots
	view      *store.View // owned by the stream until source is set
	source    io.ReadCloser
	release   func(linger bool)
	began     time.Time // time of the first Read
	sent      bool
}

// Read starts the copy on its first call. Open does not start it, because raft opens a snapshot
// before it knows whether the follower is reachable.
func (s *snapshotStream) Read(b []byte) (int, error) {
	if s.source == nil {
		s.began = time.Now()
		s.snapshots.sending.Add(1)
		source, err := s.snapshots.stream(s.view)
		if err != nil {
			return 0, err
		}
		s.source = source
	}
	n, err := s.source.Read(b)
	s.sent = s.sent || errors.Is(err, io.EOF)
	return n, err
}

func (s *snapshotStream) Close() error {
	s.release(s.sent)
	if !s.began.IsZero() {
		s.snapshots.sending.Add(-1)
	}
	if s.sent {
		s.snapshots.metrics.sendSeconds.Observe(time.Since(s.began).Seconds())
	}
	if s.source == nil {
		s.view.Close()
		return nil
	}
	return s.source.Close()
}

// stream copies the state file and returns a reader of the copy. A slow follower must not keep a
// read transaction open, because that prevents bbolt from reusing free pages. stream reads directly
// from the transaction only if there is no space for a copy. On success, it takes ownership of
// view.
func (s *snapshots) stream(view *store.View) (io.ReadCloser, error) {
	if !hasSpaceFor(s.dir, view.Size()) {
		return pipe(view), nil
	}
	image, err := s.store.ImageOf(context.Background(), view, nil) // raft cancels a stream by closing it
	if err != nil {
		return nil, err
	}
	view.Close()
	return image, nil
}

// pipe returns a reader of the view's contents, and closes the view when it is done.
func pipe(view *store.View) io.ReadCloser {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer view.Close()
		_, err := view.WriteTo(w)
		_ = w.CloseWithError(err)
	}()
	return &viewPipe{PipeReader: r, done: done}
}

type viewPipe struct {
	*io.PipeReader
	done chan struct{}
}

// Close ends the writer and waits for it.
func (p *viewPipe) Close() error {
	err := p.PipeReader.Close()
	<-p.done
	return err
}

// hasSpaceFor reports whether the file system of dir has more than five times size bytes free.
func hasSpaceFor(dir string, size int64) bool {
	free, _, err := disk.Space(dir)
	return err == nil && free > 5*uint64(size)
}

// Create returns a sink for a new snapshot, to which raft writes nothing. transport.receiveSnapshot
// has already stored a snapshot from the leader. For a local snapshot, raft calls
// localSnapshot.Persist, which writes a checkpoint instead.
func (s *snapshots) Create(_ raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &sink{snapshots: s, position: store.Position{
		Index: index, Term: term,
		Configuration: raft.EncodeConfiguration(configuration), ConfigurationIndex: configurationIndex,
	}}, nil
}

// sink implements raft.SnapshotSink.
type sink struct {
	snapshots *snapshots
	position  store.Position
	file      *os.File // nil unless a snapshot is being received
	began     time.Time
}

func (s *sink) ID() string {
	return fmt.Sprintf("state-%d-%d", s.position.Term, s.position.Index)
}

func (s *sink) Write(b []byte) (int, error) {
	if s.file == nil {
		f, err := s.snapshots.store.CreateImage()
		if err != nil {
			return 0, err
		}
		s.file = f
		s.began = time.Now()
	}
	return s.file.Write(b)
}

// rejectedSnapshot begins the error, in every version, of a follower that cannot verify a snapshot.
const rejectedSnapshot = "received state"

// Close verifies a received snapshot before raft acts on it.
func (s *sink) Close() error {
	if s.file == nil {
		return nil
	}
	path := s.file.Name()
	if err := s.file.Close(); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	p, err := store.PrepareImage(path)
	if err == nil && (p.Index != s.position.Index || p.Term != s.position.Term) {
		err = fmt.Errorf("it is at index %d of term %d", p.Index, p.Term)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s %s: %w", rejectedSnapshot, s.ID(), err), os.Remove(path))
	}
	s.snapshots.receive(&image{id: s.ID(), path: path, position: p, began: s.began})
	return nil
}

// Cancel deletes a partly received snapshot.
func (s *sink) Cancel() error {
	if s.file == nil {
		return nil
	}
	return errors.Join(s.file.Close(), os.Remove(s.file.Name()))
}

// receive stores a snapshot, which may be nil, for take, and deletes any earlier one that was never
// installed.
func (s *snapshots) receive(i *image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.received != nil {
		_ = os.Remove(s.received.path)
	}
	s.received = i
}

// take removes and returns the received snapshot, or returns nil if there is none.
func (s *snapshots) take() *image {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.received
	s.received = nil
	return i
}

// localSnapshot implements raft.FSMSnapshot. It holds no data, because Persist writes a checkpoint.
type localSnapshot struct{ checkpoints *checkpointer }

// Persist writes a checkpoint at or after the sink's position.
func (l localSnapshot) Persist(to raft.SnapshotSink) error {
	s, ok := to.(*sink)
	if !ok {
		return fmt.Errorf("a snapshot can't be written to a %T", to)
	}
	return l.checkpoints.take(&s.position)
}

// Release does nothing, because the snapshot holds no resources.
func (l localSnapshot) Release() {}
