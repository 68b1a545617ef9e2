package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
)

// Unknown is the kind of an entry that cannot be inspected, such as an unreadable directory that
// may contain archives.
const Unknown = "unknown"

// Entry is an archive at a destination.
type Entry struct {
	Name      string // the object name
	ClusterID string
	Kind      string // archive.Full, archive.Log or Unknown
	Timeline  string
	First     uint64 // the first entry of a log archive
	Index     uint64 // the last entry covered

	Size     int64
	Modified time.Time
	Manifest archive.Manifest // set for a full backup, unless Err is set
	Signer   string           // the public key of the signature; empty if the archive is unsigned
	Err      error            // the reason that a full backup is unusable
	Verified time.Time        // the time of the last recorded successful test restore

	// keyErr is set if identities were given and cannot decrypt a full backup. It is still a valid
	// backup for the holder of its key.
	keyErr error
}

// unverifiable returns the reason why a full backup cannot be verified with the keys that it was
// listed with, or nil.
func (e *Entry) unverifiable() error {
	if e.Kind != archive.Full || errors.Is(e.Err, ErrNone) { // ErrNone means that it no longer exists
		return nil
	}
	return cmp.Or(e.Err, e.keyErr)
}

// writtenWith reports whether a full backup has the recipients and the signer of o.
func (e *Entry) writtenWith(o archive.Options) bool {
	return o.SameRecipients(e.Manifest.Body) && e.Signer == archive.KeyText(o.Keys().Verify)
}

// sameKeys reports whether two full backups have the same recipients and signer.
func sameKeys(a, b *Entry) bool {
	x := &a.Manifest.Body
	y := &b.Manifest.Body
	return a.Signer == b.Signer && x.Encryption == y.Encryption && x.RecipientsSHA256 == y.RecipientsSHA256
}

// Good reports whether the entry is a full backup that can be opened and whose state the members
// agreed on.
func (e *Entry) Good() bool {
	return e.Kind == archive.Full && e.Err == nil && e.Manifest.Agreed != nil
}

// At returns the time at which the backup was taken or, if that is unknown, the object's
// modification time.
func (e *Entry) At() time.Time {
	if e.Manifest.Created.IsZero() {
		return e.Modified
	}
	return e.Manifest.Created
}

// manifestReaders is the number of manifests that are read concurrently.
const manifestReaders = 8

// inOrder orders a cluster's archives by timeline and last log index. Unlike timestamps, this order
// is correct even if a member's clock was wrong.
func inOrder(a, b *Entry) int {
	return cmp.Or(cmp.Compare(a.Timeline, b.Timeline), cmp.Compare(a.Index, b.Index))
}

// List returns the archives of a cluster at a destination, or those of all clusters if cluster is
// empty. They are sorted by cluster, kind, timeline and index. List reads the manifest of each full
// backup.
func List(ctx context.Context, b bucket.Bucket, cluster string, keys archive.Keys) ([]Entry, error) {
	objects, err := b.List(ctx, prefixOf(cluster))
	if err != nil {
		return nil, err
	}
	return entries(ctx, b, objects, keys)
}

// prefixOf returns the common prefix of a cluster's object names, or "" if cluster is empty.
func prefixOf(cluster string) string {
	if cluster == "" {
		return ""
	}
	return archive.Prefix(cluster, "")
}

func entries(ctx context.Context, b bucket.Bucket, objects []bucket.Info, keys archive.Keys) ([]Entry, error) {
	var list []Entry
	marks := map[string]bucket.Info{}
	for _, o := range objects {
		if n, ok := archive.ParseName(o.Name); ok {
			list = append(list, Entry{Name: o.Name, Size: o.Size, Modified: o.Modified, Err: o.Err})
			list[len(list)-1].fill(n)
		} else if name, ok := markOf(o.Name); ok {
			marks[name] = o
		} else if o.Err != nil {
			cluster, _, _ := strings.Cut(o.Name, "/")
			list = append(list, Entry{Name: o.Name, ClusterID: cluster, Kind: Unknown, Err: o.Err})
		}
	}
	var readers errgroup.Group
	readers.SetLimit(manifestReaders)
	for i := range list {
		e := &list[i]
		if e.Kind != archive.Full || e.Err != nil {
			continue
		}
		readers.Go(func() error {
			if err := e.read(ctx, b, keys); err != nil {
				return err
			}
			if o, ok := marks[e.Name]; ok {
				e.Verified = e.verified(ctx, b, o)
			}
			return ctx.Err()
		})
	}
	if err := readers.Wait(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(list, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.ClusterID, b.ClusterID), cmp.Compare(a.Kind, b.Kind), inOrder(&a, &b), cmp.Compare(a.Name, b.Name))
	})
	return list, nil
}

func (e *Entry) fill(n archive.Name) {
	e.ClusterID = n.ClusterID
	e.Kind = n.Kind
	e.Timeline = n.Timeline
	e.First = n.First
	e.Index = n.Index
}

// read reads the manifest. A problem with the archive itself is stored in e.Err. The returned error
// is a failure to access the destination.
func (e *Entry) read(ctx context.Context, b bucket.Bucket, keys archive.Keys) error {
	o, err := OpenAt(ctx, b, e.Name, keys)
	switch {
	case err == nil:
		defer func() { _ = o.Close() }() // the object was only read
		e.Manifest = o.Manifest()
		e.Signer = archive.KeyText(o.Signer())
		if o.Manifest().Name().String() != e.Name {
			e.Err = fmt.Errorf("%w: its manifest identifies it as %s", archive.ErrDamaged, o.Manifest().Name())
		}
		e.keyErr = o.checkIdentities(keys)
		if e.keyErr != nil && !Refused(e.keyErr) {
			return e.keyErr
		}
	case Refused(err), errors.Is(err, ErrNone): // unusable, or removed since it was listed
		e.Err = err
	default:
		return err
	}
	return nil
}

// Refused reports whether err concerns a single archive, as opposed to access to the whole
// destination.
func Refused(err error) bool {
	return logarchive.Unusable(err) || errors.Is(err, archive.ErrKey)
}

// mark records a successful test restore. It is stored as a separate object.
type mark struct {
	Name       string    `json:"name"`
	BodySHA256 string    `json:"body_sha256"`
	Verified   time.Time `json:"verified"`
}

const (
	markDir    = "/verified/"
	markSuffix = ".json"
	// maxMark is the maximum size of a mark, in bytes.
	maxMark = 4 << 10
)

// verified returns the time of the backup's last successful test restore, according to its mark o.
// It returns the zero time if the mark belongs to a different backup with the same name. The digest
// in the mark decides this, because copying a destination changes modification times. An unreadable
// mark is accepted if it is not older than the backup.
func (e *Entry) verified(ctx context.Context, b bucket.Bucket, o bucket.Info) time.Time {
	var m mark
	text, err := readUpTo(ctx, b, o.Name, maxMark)
	switch {
	case err != nil || json.Unmarshal(text, &m) != nil || m.Verified.IsZero():
		if o.Modified.Before(e.Modified) {
			return time.Time{}
		}
		return o.Modified
	case m.BodySHA256 != e.Manifest.Body.SHA256:
		return time.Time{}
	}
	return m.Verified
}

// readUpTo reads up to limit bytes of an object.
func readUpTo(ctx context.Context, b bucket.Bucket, name string, limit int64) ([]byte, error) {
	o, err := b.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer o.Close()
	return io.ReadAll(io.NewSectionReader(o, 0, min(o.Size(), limit)))
}

// writeJSON replaces an object with one line of JSON.
func writeJSON(ctx context.Context, b bucket.Bucket, name string, v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = b.Put(ctx, name, strings.NewReader(string(text)+"\n"))
	}
	return err
}

// markName returns the object name of an archive's mark.
func markName(name string) string {
	cluster, _, _ := strings.Cut(name, "/")
	return cluster + markDir + strings.TrimSuffix(path.Base(name), archive.Suffix) + markSuffix
}

// markOf returns the name of the full backup to which a mark belongs. It returns false if name is
// not a mark's name.
func markOf(name string) (string, bool) {
	cluster, base, ok := strings.Cut(name, markDir)
	if !ok || !strings.HasSuffix(base, markSuffix) {
		return "", false
	}
	return path.Join(cluster, archive.Full, strings.TrimSuffix(base, markSuffix)+archive.Suffix), true
}

// Unmark deletes the record of a backup's last successful test restore if err, the result of a
// later one, shows that the backup is unusable. Pruning then does not rely on the backup, and the
// leader tests it again if it is the newest. Credentials that cannot delete overwrite the record.
func Unmark(ctx context.Context, b bucket.Bucket, name string, m archive.Manifest, err error) error {
	if m.Name().String() != name || (!errors.Is(err, archive.ErrDamaged) && !errors.Is(err, ErrUnsound)) {
		return nil
	}
	if err = b.Remove(ctx, markName(name)); errors.Is(err, bucket.ErrRefused) { // a mark without a digest applies to no backup
		return writeJSON(ctx, b, markName(name), mark{Name: name, Verified: m.Created})
	}
	return err
}

// Mark records a successful test restore at the destination, where List and later leaders find it.
func Mark(ctx context.Context, b bucket.Bucket, name string, m archive.Manifest, now time.Time) error {
	if m.Name().String() != name { // a standalone file, outside the layout of a destination
		return nil
	}
	return writeJSON(ctx, b, markName(name), mark{Name: name, BodySHA256: m.Body.SHA256, Verified: now.UTC()})
}
