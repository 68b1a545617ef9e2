package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// ErrNone means that no backup matches the request.
var ErrNone = errors.New("no such backup")

// Opener is Open of store/bucket, which this package must not link.
type Opener func(ctx context.Context, address string) (bucket.Bucket, error)

// Target opens the destination that an address refers to. If the address ends in archive.Suffix and
// is not a directory, it names a single object, and Target also returns that name.
func Target(ctx context.Context, open Opener, address string) (to bucket.Bucket, name string, err error) {
	if !strings.HasSuffix(strings.SplitN(address, "?", 2)[0], archive.Suffix) {
		to, err = open(ctx, address)
		return to, "", err
	}
	if !strings.Contains(address, "://") {
		if info, err := os.Stat(address); err == nil && info.IsDir() {
			to, err = open(ctx, address)
			return to, "", err
		}
		to, err = open(ctx, filepath.Dir(address))
		return to, filepath.Base(address), err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", bucket.ErrAddress, err)
	}
	name = path.Base(u.Path)
	u.Path = path.Dir(u.Path)
	to, err = open(ctx, u.String())
	return to, name, err
}

// Opened is an open archive.
type Opened struct {
	Bucket bucket.Bucket
	Name   string
	Size   int64
	// Clusters lists the clusters that have full backups at the destination. It is set only if the
	// latest backup was requested.
	Clusters []string
	// Lost lists the other clusters that have no full backup, although the destination records the
	// verification of one. LogOnly lists those that have only a log archive. Both are set with Clusters.
	Lost, LogOnly []string
	// Skipped describes the later backups that could not be opened. It is set only if the latest
	// backup was requested.
	Skipped error
	*archive.Reader
	object bucket.Object
}

// Close releases the underlying object.
func (o *Opened) Close() error { return o.object.Close() }

// checkIdentities returns archive.ErrKey if the keys with which o was opened have identities, and
// none of them decrypts it.
func (o *Opened) checkIdentities(keys archive.Keys) error {
	if len(keys.Identities) == 0 {
		return nil
	}
	return o.CheckKey()
}

// Find opens one backup. from is the address of either an object or a destination. At a
// destination, which selects the backup by object name, by index, or as Latest, the newest full
// backup that can be opened. If cluster is not empty, only that cluster's backups are considered.
//
// Find returns ErrNone if no backup matches, bucket.ErrMissing if the destination does not exist,
// and the errors of archive.Open if no matching backup is usable.
func Find(ctx context.Context, open Opener, from, which, cluster string, keys archive.Keys) (*Opened, error) {
	b, name, err := Target(ctx, open, from)
	if err != nil {
		return nil, err
	}
	if name != "" {
		o, err := OpenAt(ctx, b, name, keys)
		if err == nil && cluster != "" && o.Manifest().ClusterID != cluster {
			return nil, errors.Join(fmt.Errorf("%w: %s belongs to "+
				"cluster %s, not %s", ErrNone, from, o.Manifest().ClusterID, cluster), o.Close())
		}
		return o, err
	}
	if err := b.Present(ctx); err != nil {
		return nil, err
	}
	objects, err := b.List(ctx, prefixOf(cluster))
	if err != nil {
		return nil, err
	}
	if which == "" || which == Latest {
		return latest(ctx, b, objects, keys)
	}
	var found []string
	for _, o := range objects {
		n, ok := archive.ParseName(o.Name)
		if o.Name == which || path.Base(o.Name) == which || (ok && n.Kind == archive.Full && fmt.Sprint(n.Index) == which) {
			found = append(found, o.Name)
		}
	}
	switch len(found) {
	case 0:
		return nil, fmt.Errorf("%w: %s is not at %s; list the backups: rowlock backup list --from %s", ErrNone, which, b, advice.ShellWord(from))
	case 1:
		return OpenAt(ctx, b, found[0], keys)
	default:
		return nil, fmt.Errorf("%w: %s matches %s: use the full name, "+
			"or select the cluster with --cluster-id", ErrNone, which, strings.Join(found, ", "))
	}
}

// Latest selects the newest full backup.
const Latest = "latest"

// OpenAt opens an archive by its name.
func OpenAt(ctx context.Context, b bucket.Bucket, name string, keys archive.Keys) (*Opened, error) {
	object, err := b.Open(ctx, name)
	if errors.Is(err, bucket.ErrNotFound) {
		return nil, fmt.Errorf("%w: %w", ErrNone, err)
	}
	if err != nil {
		return nil, err
	}
	r, err := archive.Open(object, object.Size(), keys)
	if err != nil {
		object.Close()
		return nil, fmt.Errorf("%s/%s: %w", b, name, err)
	}
	return &Opened{Bucket: b, Name: name, Size: object.Size(), Reader: r, object: object}, nil
}

// latest opens the newest good full backup or, if none is good, the newest one that can be opened.
// Backups of one cluster are compared by log position, and backups of different clusters by
// creation time.
func latest(ctx context.Context, b bucket.Bucket, objects []bucket.Info, keys archive.Keys) (*Opened, error) {
	list, err := entries(ctx, b, objects, keys)
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(e Entry) bool { return e.Kind != archive.Full })
	var clusters []string
	for i := range list {
		if !slices.Contains(clusters, list[i].ClusterID) {
			clusters = append(clusters, list[i].ClusterID)
		}
	}
	for _, fits := range []func(e *Entry) bool{(*Entry).Good, func(e *Entry) bool { return e.Err == nil }} {
		var newest *Entry
		for i := range list { // sorted by cluster, then by log position
			if e := &list[i]; fits(e) && (newest == nil || newest.ClusterID == e.ClusterID || !e.At().Before(newest.At())) {
				newest = e
			}
		}
		if newest != nil {
			o, err := OpenAt(ctx, b, newest.Name, keys)
			if err == nil {
				o.Clusters = clusters
				o.Lost, o.LogOnly = withoutBackups(objects, clusters)
				o.Skipped = problemsAfter(list, newest)
			}
			return o, err
		}
	}
	if n := len(list); n > 0 {
		return nil, fmt.Errorf("no backup at %s is usable; the last one failed with: %w", b, list[n-1].Err)
	}
	return nil, fmt.Errorf("%w: there is none at %s", ErrNone, b)
}

// withoutBackups returns Opened.Lost and Opened.LogOnly, given the clusters that have full backups.
func withoutBackups(objects []bucket.Info, clusters []string) (lost, logOnly []string) {
	hadBackup := map[string]bool{}
	for _, o := range objects {
		name, isMark := markOf(o.Name)
		if !isMark {
			name = o.Name
		}
		if n, ok := archive.ParseName(name); ok && !slices.Contains(clusters, n.ClusterID) {
			hadBackup[n.ClusterID] = hadBackup[n.ClusterID] || isMark
		}
	}
	for _, cluster := range slices.Sorted(maps.Keys(hadBackup)) {
		if hadBackup[cluster] {
			lost = append(lost, cluster)
		} else {
			logOnly = append(logOnly, cluster)
		}
	}
	return lost, logOnly
}

// problemsAfter returns the errors of the backups that follow e in its cluster.
func problemsAfter(list []Entry, e *Entry) (err error) {
	for i := range list {
		if later := &list[i]; later.ClusterID == e.ClusterID && inOrder(later, e) > 0 {
			err = errors.Join(err, later.Err)
		}
	}
	return err
}
