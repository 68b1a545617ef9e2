package backup

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/bucket/buckettest"
	"github.com/rowlock/rowlock/store/extract"
	"github.com/rowlock/rowlock/task"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startNode runs a single-member cluster until the test ends.
func startNode(t *testing.T) *raftfsm.Node {
	n, _ := startArchiving(t, nil)
	return n
}

// startArchiving runs a single-member cluster that archives its log, until stop is called or the test ends.
func startArchiving(t *testing.T, to *raftfsm.ArchiveConfig) (n *raftfsm.Node, stop func()) {
	t.Helper()
	n, err := raftfsm.Open(raftfsm.Config{
		Archive: to, DataDir: t.TempDir(), NodeID: "n1", Bootstrap: true, Logger: slog.New(slog.DiscardHandler), MinFree: 1,
		Raft: raftfsm.RaftConfig{HeartbeatTimeout: 100 * time.Millisecond, ElectionTimeout: 100 * time.Millisecond, LeaderLeaseTimeout: 50 * time.Millisecond},
	})
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = n.Run(ctx)
	}()
	stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(stop)
	select {
	case <-n.Ready():
	case <-time.After(time.Minute):
		t.Fatal("the node isn't ready")
	}
	return n, stop
}

// enqueue enqueues count tasks and returns the ID of the first.
func enqueue(t *testing.T, n *raftfsm.Node, queue string, count int) task.ID {
	t.Helper()
	c := &task.Enqueue{}
	for i := range count {
		c.Tasks = append(c.Tasks, task.NewTask{Queue: queue, Payload: fmt.Appendf(nil, "payload %d", i)})
	}
	r, err := n.Propose(t.Context(), c)
	must(t, err)
	must(t, r.Code.Err())
	return r.Items[0].ID
}

func directory(t *testing.T) bucket.Bucket {
	t.Helper()
	b, err := bucket.Open(t.Context(), t.TempDir())
	must(t, err)
	return b
}

func opts() SaveOptions { return SaveOptions{Now: time.Now} }

func source(n *raftfsm.Node) Source { return FromNode(n, "test", time.Minute) }

// verify opens and test-restores a backup.
func verify(t *testing.T, b bucket.Bucket, name string, keys archive.Keys) error {
	o, err := OpenAt(t.Context(), b, name, keys)
	if err != nil {
		return err
	}
	defer o.Close()
	return Verify(t.Context(), o.Reader, VerifyOptions{Dir: t.TempDir(), Now: time.Now})
}

func TestSaveAndVerify(t *testing.T) {
	n := startNode(t)
	enqueue(t, n, "mail", 50)
	identity, err := age.GenerateX25519Identity()
	must(t, err)
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	s3, err := bucket.Open(t.Context(), buckettest.Serve(t, "x", nil))
	must(t, err)
	for name, b := range map[string]bucket.Bucket{"directory": directory(t), "s3": s3} {
		t.Run(name, func(t *testing.T) {
			o := opts()
			o.Archive = archive.Options{Recipients: []age.Recipient{identity.Recipient()}, Signer: private}
			var most int64
			o.Progress = func(done, total int64) { most = max(most, done) }
			saved, err := Save(t.Context(), source(n), b, o)
			must(t, err)
			if saved.Reason != "" || saved.Manifest.LiveTasks != 50 || most != saved.Manifest.Body.PlainSize {
				t.Errorf("saved %+v after %d bytes", saved, most)
			}
			keys := archive.Keys{Identities: []age.Identity{identity}, Verify: public}
			must(t, verify(t, b, saved.Name, keys))
			must(t, VerifyStored(t.Context(), b, saved.Name, saved.Manifest, nil))
			if err := verify(t, b, saved.Name, archive.Keys{Verify: public}); !errors.Is(err, archive.ErrKey) {
				t.Errorf("without the key: %v", err)
			}
			must(t, Mark(t.Context(), b, saved.Name, saved.Manifest, time.Now()))
			list, err := List(t.Context(), b, "", archive.Keys{})
			if err != nil || len(list) != 1 || !list[0].Good() || list[0].Verified.IsZero() || list[0].Signer != archive.KeyText(public) {
				t.Errorf("list %+v, %v", list, err)
			}
			for _, which := range []string{"", Latest, saved.Name, fmt.Sprint(saved.Manifest.Index), filepath.Base(saved.Name)} {
				o, err := Find(t.Context(), bucket.Open, addressOf(t, b), which, "", keys)
				if name == "s3" {
					continue // the bucket's address does not include the endpoint
				}
				must(t, err)
				if o.Name != saved.Name {
					t.Errorf("%q is %s", which, o.Name)
				}
				o.Close()
			}
		})
	}
}

func addressOf(t *testing.T, b bucket.Bucket) string {
	if strings.HasPrefix(b.String(), "s3:") {
		return t.TempDir()
	}
	return b.String()
}

// TestVerifyDetectsFlippedBits checks that opening or test-restoring a backup detects any single flipped bit.
func TestVerifyDetectsFlippedBits(t *testing.T) {
	n := startNode(t)
	enqueue(t, n, "mail", 20)
	b := directory(t)
	saved, err := Save(t.Context(), source(n), b, opts())
	must(t, err)
	path := filepath.Join(b.String(), saved.Name)
	content, err := os.ReadFile(path)
	must(t, err)
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		bit := r.IntN(len(content) * 8)
		content[bit/8] ^= 1 << (bit % 8)
		must(t, os.WriteFile(path, content, 0o600))
		if err := verify(t, b, saved.Name, archive.Keys{}); !Refused(err) && !errors.Is(err, ErrUnsound) {
			t.Fatalf("bit %d of byte %d of %d: %v", bit%8, bit/8, len(content), err)
		}
		content[bit/8] ^= 1 << (bit % 8)
	}
}

// TestVerifyRejectsManifestMismatch checks that an intact archive is rejected if its state differs from its manifest.
func TestVerifyRejectsManifestMismatch(t *testing.T) {
	n := startNode(t)
	enqueue(t, n, "mail", 3)
	lie := func(change func(*archive.Manifest)) Source {
		return func(ctx context.Context) (*State, error) {
			s, err := source(n)(ctx)
			if err == nil {
				change(&s.Manifest)
			}
			return s, err
		}
	}
	for name, change := range map[string]func(*archive.Manifest){
		"hash":  func(m *archive.Manifest) { m.Hash = archive.HashText(7) },
		"index": func(m *archive.Manifest) { m.Index++ },
		"tasks": func(m *archive.Manifest) { m.LiveTasks++ },
	} {
		b := directory(t)
		saved, err := Save(t.Context(), lie(change), b, opts())
		must(t, err)
		if err := verify(t, b, saved.Name, archive.Keys{}); !errors.Is(err, ErrUnsound) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestFindSelectsCluster checks that a cluster ID selects among the clusters at one destination, and that an ambiguous request asks for
// one.
func TestFindSelectsCluster(t *testing.T) {
	b := directory(t)
	for _, id := range []string{"c", "d"} {
		_, err := Save(t.Context(), func(ctx context.Context) (*State, error) {
			s, err := fake(nil, agreed, "")(ctx)
			s.Manifest.ClusterID = id
			return s, err
		}, b, opts())
		must(t, err)
	}
	for cluster, want := range map[string]struct {
		of       string
		clusters int
	}{"c": {"c", 1}, "d": {"d", 1}, "": {"d", 2}} {
		o, err := Find(t.Context(), bucket.Open, b.String(), Latest, cluster, archive.Keys{})
		must(t, err)
		if o.Manifest().ClusterID != want.of || len(o.Clusters) != want.clusters {
			t.Errorf("cluster %q: got a backup of %s, among %v", cluster, o.Manifest().ClusterID, o.Clusters)
		}
		must(t, o.Close())
	}
	o, err := Find(t.Context(), bucket.Open, b.String(), "7", "c", archive.Keys{})
	must(t, err)
	must(t, o.Close())
	if _, err := Find(t.Context(), bucket.Open, b.String(), "7", "", archive.Keys{}); !errors.Is(err, ErrNone) || !strings.Contains(err.Error(), "--cluster-id") {
		t.Errorf("an ambiguous index: got %v, want ErrNone that mentions --cluster-id", err)
	}
}

// fake returns a source of a five-byte state. Reading it ends with err if that is not nil, and its verdict is agreed and reason.
func fake(err error, agreed *archive.Agreed, reason string) Source {
	return func(context.Context) (*State, error) {
		var from io.Reader = strings.NewReader("state")
		if err != nil {
			from = io.MultiReader(from, failing{err})
		}
		return &State{
			Manifest: archive.Manifest{
				Kind: archive.Full, ClusterID: "c", Timeline: archive.Timeline0, Index: 7, Hash: archive.HashText(1), StateTime: time.Now(),
				NodeID: "n2",
			},
			Size: 5, Reader: from, Close: func() {},
			Verdict: func(context.Context) (*archive.Agreed, string, error) { return agreed, reason, nil },
		}, nil
	}
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

var agreed = &archive.Agreed{Index: 8, Hash: archive.HashText(2)}

// TestSaveFailureHandling checks that a failed backup leaves no object, and that a backup is retried if its member becomes unavailable.
func TestSaveFailureHandling(t *testing.T) {
	b := directory(t)
	broken := errors.New("broken")
	if _, err := Save(t.Context(), fake(broken, agreed, ""), b, opts()); !errors.Is(err, broken) {
		t.Errorf("a broken source: %v", err)
	}
	if list, err := b.List(t.Context(), ""); err != nil || len(list) != 0 {
		t.Errorf("left behind: %v, %v", list, err)
	}
	attempts := 0
	o := opts()
	o.Retrying = func(error) { attempts++ }
	flaky := func(ctx context.Context) (*State, error) {
		if attempts == 0 {
			return fake(status.Error(codes.Unavailable, "the leader has changed"), agreed, "")(ctx)
		}
		return fake(nil, agreed, "")(ctx)
	}
	saved, err := Save(t.Context(), flaky, b, o)
	if err != nil || attempts != 1 {
		t.Errorf("%+v after %d failures: %v", saved, attempts, err)
	}
	// A backup that the members did not agree on never replaces a good one, but is saved if its name is free.
	if _, err := Save(t.Context(), fake(nil, nil, "nobody answers"), b, opts()); !errors.Is(err, ErrNotAgreed) {
		t.Errorf("overwriting a good backup: got %v, want ErrNotAgreed", err)
	}
	if list, err := List(t.Context(), b, "c", archive.Keys{}); err != nil || len(list) != 1 || !list[0].Good() {
		t.Errorf("%+v, %v", list, err)
	}
	saved, err = Save(t.Context(), fake(nil, nil, "nobody answers"), directory(t), opts())
	if err != nil || saved.Reason != "nobody answers" || saved.Manifest.Agreed != nil {
		t.Errorf("%+v, %v", saved, err)
	}
}

// TestInterruptedSaveNamesTheMember stops the only member during the transfer, so that the remaining attempts cannot connect.
func TestInterruptedSaveNamesTheMember(t *testing.T) {
	b := directory(t)
	synctest.Test(t, func(t *testing.T) {
		var retried []string
		o := opts()
		o.Retrying = func(err error) { retried = append(retried, err.Error()) }
		refused := status.Error(codes.Unavailable, "connection refused")
		stopping := func(ctx context.Context) (*State, error) {
			if len(retried) > 0 {
				return nil, refused
			}
			return fake(io.ErrUnexpectedEOF, agreed, "")(ctx)
		}

		_, err := Save(t.Context(), stopping, b, o)
		if want := "the transfer from member n2 was interrupted: unexpected EOF"; len(retried) != 4 || retried[0] != want {
			t.Errorf("got retries %q, want 4, starting with %q", retried, want)
		}
		if want := "no backup was saved in 5 attempts"; !errors.Is(err, refused) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %q and the last error", err, want)
		}
	})
}

// TestSaveToFullBucketLeavesNoObject checks that a failed upload returns an error and stores nothing, and that a later one succeeds.
func TestSaveToFullBucketLeavesNoObject(t *testing.T) {
	var refuses atomic.Bool
	refuses.Store(true)
	address := buckettest.Serve(t, "", func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut && refuses.Load() {
				w.WriteHeader(http.StatusInsufficientStorage)
				return
			}
			h.ServeHTTP(w, r)
		})
	})
	b, err := bucket.Open(t.Context(), address)
	must(t, err)
	if _, err := Save(t.Context(), fake(nil, agreed, ""), b, opts()); !errors.Is(err, bucket.ErrNoSpace) {
		t.Errorf("a full bucket: %v", err)
	}
	if list, err := List(t.Context(), b, "", archive.Keys{}); err != nil || len(list) != 0 {
		t.Errorf("%+v, %v", list, err)
	}
	refuses.Store(false)
	_, err = Save(t.Context(), fake(nil, agreed, ""), b, opts())
	must(t, err)
	if o, err := Find(t.Context(), bucket.Open, address, Latest, "", archive.Keys{}); err != nil || o.Manifest().Index != 7 {
		t.Errorf("%+v, %v", o, err)
	}
}

// TestLatestIsNewestGoodBackup checks that Latest skips a newer backup that the members did not agree on.
func TestLatestIsNewestGoodBackup(t *testing.T) {
	n := startNode(t)
	b := directory(t)
	if _, err := Find(t.Context(), bucket.Open, b.String(), Latest, "", archive.Keys{}); !errors.Is(err, ErrNone) {
		t.Errorf("an empty destination: got %v, want ErrNone", err)
	}
	good, err := Save(t.Context(), source(n), b, opts())
	must(t, err)
	enqueue(t, n, "mail", 1)
	doubtful := func(ctx context.Context) (*State, error) {
		s, err := source(n)(ctx)
		if err == nil {
			s.Verdict = func(context.Context) (*archive.Agreed, string, error) { return nil, "nobody answers", nil }
		}
		return s, err
	}
	_, err = Save(t.Context(), doubtful, b, opts())
	must(t, err)
	o, err := Find(t.Context(), bucket.Open, b.String(), Latest, "", archive.Keys{})
	must(t, err)
	defer o.Close()
	if o.Name != good.Name {
		t.Errorf("the latest is %s, want %s", o.Name, good.Name)
	}
}

// TestDiff compares a state with itself and with a later one.
func TestDiff(t *testing.T) {
	n := startNode(t)
	first := enqueue(t, n, "mail", 5)
	b := directory(t)
	open := func() *extract.Source {
		saved, err := Save(t.Context(), source(n), b, opts())
		must(t, err)
		o, err := OpenAt(t.Context(), b, saved.Name, archive.Keys{})
		must(t, err)
		defer o.Close()
		s, err := extract.Open(t.Context(), o.Reader, extract.Options{Dir: t.TempDir()})
		must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	before := open()
	d, err := Diff(t.Context(), before, before, 10)
	if err != nil || len(d.Tasks)+len(d.Queues)+len(d.Schedules)+len(d.Examples) != 0 || d.Unchanged != 5 {
		t.Errorf("with itself: %+v, %v", d, err)
	}
	_, err = n.Propose(t.Context(), &task.Cancel{IDs: []task.ID{first}})
	must(t, err)
	enqueue(t, n, "other", 2)
	_, err = n.Propose(t.Context(), &task.SetQueue{Queue: "mail", Fields: task.FieldMaxTasks, Settings: task.QueueSettings{MaxTasks: 9}})
	must(t, err)
	d, err = Diff(t.Context(), before, open(), 1)
	must(t, err)
	want := []TaskCount{
		{"mail", Finished, task.Pending, task.Cancelled, 1},
		{"other", Added, task.None, task.Pending, 2},
	}
	if fmt.Sprint(d.Tasks) != fmt.Sprint(want) || d.Unchanged != 4 || len(d.Examples) != 1 || d.More != 2 {
		t.Errorf("%+v", d)
	}
	if got := fmt.Sprint(d.Queues); got != "[{mail changed [Settings.MaxTasks: 0 -> 9]} {other added []}]" {
		t.Error(got)
	}
}

// TestServersRecordTheirKeys checks that a leader's keys replace the record, even a damaged one, and that weaker keys are refused.
func TestServersRecordTheirKeys(t *testing.T) {
	ctx, random, warnings := t.Context(), rand.NewChaCha8([32]byte{1}), 0
	warn := func(error) { warnings++ }
	b, _ := bucket.Open(ctx, t.TempDir())
	b.Put(ctx, protectionName("c"), strings.NewReader("{"))
	for range 10 {
		var encrypts, signs archive.Options
		_, signs.Signer, _ = ed25519.GenerateKey(random)
		for range 1 + random.Uint64()%100 {
			id, _ := age.GenerateX25519Identity()
			encrypts.Recipients = append(encrypts.Recipients, id.Recipient())
		}
		want := ProtectionOf(encrypts, signs)
		if err := want.Admit(ctx, b, "c", true, warn); err != nil {
			t.Fatal(err)
		}
		for _, weaker := range []archive.Options{{}, encrypts, signs} {
			if err := ProtectionOf(weaker).Admit(ctx, b, "c", true, warn); !errors.Is(err, ErrWeaker) {
				t.Errorf("got %v, want ErrWeaker", err)
			}
		}
		if err := (Protection{Recipients: []string{"old"}, Signer: want.Signer}).Admit(ctx, b, "c", false, warn); err != nil {
			t.Fatal(err)
		}
		if got, err := readProtection(ctx, b, "c", warn); err != nil || !got.Signer.Equal(want.Signer) || len(got.parsed) != len(encrypts.Recipients) {
			t.Fatalf("got %v and %v, want %v", got, err, want)
		}
	}
	if warnings != 1 {
		t.Errorf("got %d warnings, want one for the damaged record", warnings)
	}
}
