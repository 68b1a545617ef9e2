package logarchive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// Line lists the archives of one timeline of one cluster at a destination.
type Line struct {
	ClusterID string
	Timeline  string
	Fulls     []Full    // sorted by index
	Segments  []Segment // sorted by first index
}

// List returns the timelines at a destination, sorted by cluster and timeline. It uses only the
// object names. If cluster is not empty, it lists only that cluster.
func List(ctx context.Context, b bucket.Bucket, cluster string) ([]Line, error) {
	prefix := ""
	if cluster != "" {
		prefix = cluster + "/"
	}
	objects, err := b.List(ctx, prefix)
	if err != nil {
		return nil, err
	}
	type key struct{ cluster, timeline string }
	found := map[key]*Line{}
	line := func(cluster, timeline string) *Line {
		k := key{cluster, timeline}
		if found[k] == nil {
			found[k] = &Line{ClusterID: cluster, Timeline: timeline}
		}
		return found[k]
	}
	for _, o := range objects {
		n, ok := parse(o)
		if !ok {
			continue
		}
		l := line(n.ClusterID, n.Timeline)
		if n.Kind == archive.Log {
			l.Segments = append(l.Segments, Segment{Name: o.Name, First: n.First, Last: n.Index, Size: o.Size, archive: n})
		} else {
			l.Fulls = append(l.Fulls, Full{Name: o.Name, ClusterID: n.ClusterID, Timeline: n.Timeline, Index: n.Index, Size: o.Size})
		}
	}
	lines := make([]Line, 0, len(found))
	for _, l := range found {
		l.sort()
		lines = append(lines, *l)
	}
	slices.SortFunc(lines, func(a, b Line) int {
		return cmp.Or(cmp.Compare(a.ClusterID, b.ClusterID), cmp.Compare(a.Timeline, b.Timeline))
	})
	return lines, nil
}

func (l *Line) sort() {
	slices.SortFunc(l.Fulls, func(a, b Full) int { return cmp.Compare(a.Index, b.Index) })
	slices.SortFunc(l.Segments, func(a, b Segment) int { return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last)) })
}

// Reach returns the last index up to which the log archives continue without a gap after index
// from, and the archive that ends there. It uses only their names. If no archive continues after
// from, it returns from and nil.
func (l *Line) Reach(from uint64) (last uint64, end *Segment) {
	last = from
	for i := range l.Segments { // sorted by first index
		s := &l.Segments[i]
		if s.First > last+1 {
			break
		}
		if s.Last > last {
			last = s.Last
			end = s
		}
	}
	return last, end
}

// Behind returns the log archives that have entries after index.
func (l *Line) Behind(index uint64) (list []Segment) {
	for _, s := range l.Segments {
		if s.Last > index {
			list = append(list, s)
		}
	}
	return list
}

// End returns the end of the consecutive log archives after the newest full backup or, if there are
// none, the end of that backup. The line must have a full backup.
func (l *Line) End(ctx context.Context, b bucket.Bucket, keys archive.Keys) (Link, error) {
	full := l.Fulls[len(l.Fulls)-1]
	name := full.Name
	if _, last := l.Reach(full.Index); last != nil {
		name = last.Name
	}
	m, err := ReadManifest(ctx, b, name, keys)
	if err != nil {
		return Link{}, err
	}
	return LinkOf(m), nil
}

// Restorable is like End, but ignores unusable archives and passes their errors to skip. It returns
// the zero Link if no full backup is usable.
func (l *Line) Restorable(ctx context.Context, b bucket.Bucket, keys archive.Keys, skip func(error)) (Link, error) {
	sound, spoilt, err := l.Sound(ctx, b, keys)
	if err != nil {
		return Link{}, err
	}
	for _, s := range spoilt {
		skip(s.Err)
	}
	for ; len(sound.Fulls) > 0; sound.Fulls = sound.Fulls[:len(sound.Fulls)-1] {
		end, err := sound.End(ctx, b, keys)
		if err == nil {
			err = sound.CheckBase(ctx, b, keys)
		}
		if !Unusable(err) {
			return end, err
		}
		skip(err)
	}
	return Link{}, nil
}

// Newest returns the manifests of the newest full backup and the newest log archive, omitting
// either if it is missing or unusable.
func (l *Line) Newest(ctx context.Context, b bucket.Bucket, keys archive.Keys) (list []archive.Manifest, err error) {
	var names []string
	if n := len(l.Fulls); n > 0 {
		names = append(names, l.Fulls[n-1].Name)
	}
	if n := len(l.Segments); n > 0 {
		names = append(names, slices.MaxFunc(l.Segments, func(a, b Segment) int { return cmp.Compare(a.Last, b.Last) }).Name)
	}
	for _, name := range names {
		m, err := ReadManifest(ctx, b, name, keys)
		switch {
		case err == nil:
			list = append(list, m)
		case !Unusable(err):
			return nil, err
		}
	}
	return list, nil
}

// CheckBase returns nil if the end of the line can be reached from a usable full backup. Otherwise
// it returns the error of the newest one. The line must have a full backup.
func (l *Line) CheckBase(ctx context.Context, b bucket.Bucket, keys archive.Keys) (newest error) {
	end, _ := l.Reach(l.Fulls[len(l.Fulls)-1].Index)
	for _, f := range slices.Backward(l.Fulls) {
		if reach, _ := l.Reach(f.Index); reach < end {
			break
		}
		_, err := ReadManifest(ctx, b, f.Name, keys)
		if !Unusable(err) {
			return err
		}
		newest = cmp.Or(newest, err)
	}
	return newest
}

// EncryptedTo reports whether the recipients of o can restore the state at the index end: whether
// the archive that ends there and a full backup that leads to it have exactly those recipients.
// Without recipients, it reports whether both are unencrypted. If o has a signer, both must also
// have its signature.
func (l *Line) EncryptedTo(ctx context.Context, b bucket.Bucket, o archive.Options, end uint64) (bool, error) {
	matches := func(name string) (bool, error) {
		m, err := ReadManifest(ctx, b, name, archive.Keys{Verify: o.Keys().Verify})
		if Unusable(err) {
			return false, nil
		}
		return err == nil && o.SameRecipients(m.Body), err
	}
	line := Line{Segments: slices.DeleteFunc(slices.Clone(l.Segments), func(s Segment) bool { return s.Last > end })}
	for _, f := range slices.Backward(l.Fulls) {
		reach, last := line.Reach(f.Index)
		if reach != end {
			continue
		}
		ok, err := matches(f.Name)
		if ok && last != nil {
			return matches(last.Name)
		}
		if ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// Spoilt is an unusable log archive, with the reason.
type Spoilt struct {
	Segment
	Err error
}

// Sound returns the line without the unusable log archives at the end of each span, and lists those
// separately. It checks only their manifests. The entries before them can still be restored.
func (l *Line) Sound(ctx context.Context, b bucket.Bucket, keys archive.Keys) (sound Line, spoilt []Spoilt, err error) {
	sound = *l
	for _, full := range l.Fulls {
		for tries := 1; ; tries++ {
			_, end := sound.Reach(full.Index)
			if end == nil {
				break
			}
			last := *end
			_, err := ReadManifest(ctx, b, last.Name, keys)
			if err == nil {
				break
			}
			if !Unusable(err) {
				return sound, nil, err
			}
			spoilt = append(spoilt, Spoilt{last, err})
			sound.Segments = slices.DeleteFunc(slices.Clone(sound.Segments), func(s Segment) bool { return s.Name == last.Name })
			if tries%probesInTurn == 0 {
				sound.dropUnusableRun(ctx, b, full.Index, last.Last, keys)
			}
		}
	}
	return sound, spoilt, nil
}

// probesInTurn is the number of unusable archives after which Sound stops reading them one by one.
const probesInTurn = 16

// dropUnusableRun drops a long run of unusable archives at the end of the range from after to upTo,
// except its first. A bucket's lifecycle rule or a disabled key affects thousands of consecutive
// archives, so it finds the start of the run by bisection.
func (l *Line) dropUnusableRun(ctx context.Context, b bucket.Bucket, after, upTo uint64, keys archive.Keys) {
	span := slices.DeleteFunc(l.Behind(after), func(s Segment) bool { return s.Last > upTo })
	first := sort.Search(len(span), func(i int) bool {
		_, err := ReadManifest(ctx, b, span[i].Name, keys)
		return Unusable(err)
	})
	if first < len(span) {
		l.Segments = slices.DeleteFunc(l.Segments, func(s Segment) bool { return s.First > span[first].First && s.Last <= upTo })
	}
}

// Unusable reports whether err means that the archive itself is damaged, unreadable or not signed
// by the required key, as opposed to a failure to reach the destination.
func Unusable(err error) bool {
	for _, reason := range []error{archive.ErrDamaged, archive.ErrTruncated, archive.ErrFormat, archive.ErrSignature, bucket.ErrUnreadable} {
		if errors.Is(err, reason) {
			return true
		}
	}
	return false
}

// Tail returns the end of the log archives if they stop short of the newest full backup. It reports
// false if there are none or they reach the backup. An archiver that resumes at the tail, rather
// than after the backup, leaves no gap.
func (l *Line) Tail(ctx context.Context, b bucket.Bucket, keys archive.Keys) (tail Link, ok bool, err error) {
	newest := l.Fulls[len(l.Fulls)-1].Index
	for i := len(l.Fulls) - 1; i >= 0; i-- {
		last, end := l.Reach(l.Fulls[i].Index)
		if end == nil {
			continue
		}
		if last >= newest {
			return Link{}, false, nil
		}
		m, err := ReadManifest(ctx, b, end.Name, keys)
		if Unusable(err) {
			return Link{}, false, nil
		}
		return LinkOf(m), err == nil, err
	}
	return Link{}, false, nil
}
