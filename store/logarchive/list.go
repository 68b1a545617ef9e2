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

// This file lists the archives at a destination by timeline, and answers questions about how far
// they lead. It uses these terms:
//
//	timeline the history of a cluster from its creation, or from a restore, to the next restore
//	span     a range of a timeline that a full backup and log archives cover without a gap
//	line     the full backups and log archives (segments) of one timeline
//	reach    the last index up to which log archives follow an index without a gap
//	spoilt   a log archive whose manifest is unusable (see Unusable)
//	sound    a line without the spoilt archives at the ends of its spans (coverage.go)
//
// The names of the objects contain their indexes, so a listing is enough to find gaps. The methods
// that take a bucket also read manifests, but never a body.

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

	type lineKey struct{ cluster, timeline string }
	found := map[lineKey]*Line{}
	for _, object := range objects {
		name, ok := parse(object)
		if !ok {
			continue
		}
		key := lineKey{cluster: name.ClusterID, timeline: name.Timeline}
		if found[key] == nil {
			found[key] = &Line{ClusterID: name.ClusterID, Timeline: name.Timeline}
		}
		found[key].add(object, name)
	}

	lines := make([]Line, 0, len(found))
	for _, line := range found {
		line.sort()
		lines = append(lines, *line)
	}
	slices.SortFunc(lines, func(a, b Line) int {
		return cmp.Or(cmp.Compare(a.ClusterID, b.ClusterID), cmp.Compare(a.Timeline, b.Timeline))
	})
	return lines, nil
}

// add appends an object, with its parsed name, to the log archives or the full backups.
func (l *Line) add(object bucket.Info, name archive.Name) {
	if name.Kind == archive.Log {
		l.Segments = append(l.Segments, Segment{
			Name:    object.Name,
			First:   name.First,
			Last:    name.Index,
			Size:    object.Size,
			archive: name,
		})
		return
	}
	l.Fulls = append(l.Fulls, Full{
		Name:      object.Name,
		ClusterID: name.ClusterID,
		Timeline:  name.Timeline,
		Index:     name.Index,
		Size:      object.Size,
	})
}

func (l *Line) sort() {
	slices.SortFunc(l.Fulls, func(a, b Full) int { return cmp.Compare(a.Index, b.Index) })
	slices.SortFunc(l.Segments, func(a, b Segment) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last))
	})
}

// newestFull returns the full backup with the highest index. The line must have one.
func (l *Line) newestFull() Full { return l.Fulls[len(l.Fulls)-1] }

// segmentsWithout returns a copy of the log archives, without those for which drop returns true.
func (l *Line) segmentsWithout(drop func(Segment) bool) []Segment {
	return slices.DeleteFunc(slices.Clone(l.Segments), drop)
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
	full := l.newestFull()
	name := full.Name
	if _, last := l.Reach(full.Index); last != nil {
		name = last.Name
	}

	manifest, err := ReadManifest(ctx, b, name, keys)
	if err != nil {
		return Link{}, err
	}
	return LinkOf(manifest), nil
}

// Restorable is like End, but ignores unusable archives and passes their errors to skip. It returns
// the zero Link if no full backup is usable.
func (l *Line) Restorable(
	ctx context.Context, b bucket.Bucket, keys archive.Keys, skip func(error),
) (Link, error) {
	sound, spoilt, err := l.Sound(ctx, b, keys)
	if err != nil {
		return Link{}, err
	}
	for _, segment := range spoilt {
		skip(segment.Err)
	}

	for len(sound.Fulls) > 0 {
		end, err := sound.End(ctx, b, keys)
		if err == nil {
			err = sound.CheckBase(ctx, b, keys)
		}
		if !Unusable(err) {
			return end, err
		}
		skip(err)
		sound.Fulls = sound.Fulls[:len(sound.Fulls)-1] // try the previous full backup
	}
	return Link{}, nil
}

// Newest returns the manifests of the newest full backup and the newest log archive, omitting
// either if it is missing or unusable.
func (l *Line) Newest(
	ctx context.Context, b bucket.Bucket, keys archive.Keys,
) (list []archive.Manifest, err error) {
	var names []string
	if len(l.Fulls) > 0 {
		names = append(names, l.newestFull().Name)
	}
	if len(l.Segments) > 0 {
		byLast := func(a, b Segment) int { return cmp.Compare(a.Last, b.Last) }
		names = append(names, slices.MaxFunc(l.Segments, byLast).Name)
	}

	for _, name := range names {
		manifest, err := ReadManifest(ctx, b, name, keys)
		if Unusable(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		list = append(list, manifest)
	}
	return list, nil
}

// CheckBase returns nil if the end of the line can be reached from a usable full backup. Otherwise
// it returns the error of the newest one. The line must have a full backup.
func (l *Line) CheckBase(ctx context.Context, b bucket.Bucket, keys archive.Keys) error {
	end, _ := l.Reach(l.newestFull().Index)
	var newestErr error
	for _, full := range slices.Backward(l.Fulls) {
		if reach, _ := l.Reach(full.Index); reach < end {
			break // a gap separates this backup, and all earlier ones, from the end
		}
		_, err := ReadManifest(ctx, b, full.Name, keys)
		if !Unusable(err) {
			return err
		}
		newestErr = cmp.Or(newestErr, err)
	}
	return newestErr
}

// EncryptedTo reports whether the recipients of o can restore the state at the index end: whether
// the archive that ends there and a full backup that leads to it have exactly those recipients.
// Without recipients, it reports whether both are unencrypted. If o has a signer, both must also
// have its signature.
func (l *Line) EncryptedTo(
	ctx context.Context, b bucket.Bucket, o archive.Options, end uint64,
) (bool, error) {
	upToEnd := Line{Segments: l.segmentsWithout(func(s Segment) bool { return s.Last > end })}
	for _, full := range slices.Backward(l.Fulls) {
		reach, last := upToEnd.Reach(full.Index)
		if reach != end {
			continue
		}

		matches, err := writtenWith(ctx, b, full.Name, o)
		switch {
		case err != nil:
			return false, err
		case !matches:
			continue
		case last == nil: // the backup itself ends there
			return true, nil
		}
		return writtenWith(ctx, b, last.Name, o)
	}
	return false, nil
}

// writtenWith reports whether an archive is usable, has exactly the recipients of o, and is signed
// by the signer of o, if there is one.
func writtenWith(ctx context.Context, b bucket.Bucket, name string, o archive.Options) (bool, error) {
	signerOnly := archive.Keys{Verify: o.Keys().Verify}
	manifest, err := ReadManifest(ctx, b, name, signerOnly)
	if Unusable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return o.SameRecipients(manifest.Body), nil
}

// Spoilt is an unusable log archive, with the reason.
type Spoilt struct {
	Segment
	Err error
}

// Sound returns the line without the unusable log archives at the end of each span, and lists those
// separately. It checks only their manifests. The entries before them can still be restored.
func (l *Line) Sound(
	ctx context.Context, b bucket.Bucket, keys archive.Keys,
) (sound Line, spoilt []Spoilt, err error) {
	sound = *l
	for _, full := range l.Fulls {
		dropped, err := sound.dropUnusableEnd(ctx, b, full.Index, keys)
		if err != nil {
			return sound, nil, err
		}
		spoilt = append(spoilt, dropped...)
	}
	return sound, spoilt, nil
}

// dropUnusableEnd drops the last of the consecutive log archives after an index until the last one
// is usable. It returns the dropped archives that it has examined one by one, but not those that
// dropUnusableRun has dropped. It does not modify the original slice of segments, which other
// copies of the line may share.
func (l *Line) dropUnusableEnd(
	ctx context.Context, b bucket.Bucket, after uint64, keys archive.Keys,
) (dropped []Spoilt, _ error) {
	for {
		_, end := l.Reach(after)
		if end == nil {
			return dropped, nil
		}
		last := *end
		_, err := ReadManifest(ctx, b, last.Name, keys)
		if !Unusable(err) {
			return dropped, err
		}

		dropped = append(dropped, Spoilt{Segment: last, Err: err})
		l.Segments = l.segmentsWithout(func(s Segment) bool { return s.Name == last.Name })
		if len(dropped)%probesInTurn == 0 {
			l.dropUnusableRun(ctx, b, after, last.Last, keys)
		}
	}
}

// probesInTurn is the number of unusable archives after which Sound stops reading them one by one.
const probesInTurn = 16

// dropUnusableRun drops a long run of unusable archives at the end of the range from after to upTo,
// except the first archive of the run. A bucket's lifecycle rule or a disabled key affects
// thousands of consecutive archives, so dropUnusableRun finds the start of the run by bisection.
func (l *Line) dropUnusableRun(
	ctx context.Context, b bucket.Bucket, after, upTo uint64, keys archive.Keys,
) {
	inRange := slices.DeleteFunc(l.Behind(after), func(s Segment) bool { return s.Last > upTo })
	start := sort.Search(len(inRange), func(i int) bool {
		_, err := ReadManifest(ctx, b, inRange[i].Name, keys)
		return Unusable(err)
	})
	if start == len(inRange) {
		return
	}

	first := inRange[start]
	l.Segments = slices.DeleteFunc(l.Segments, func(s Segment) bool {
		return s.First > first.First && s.Last <= upTo
	})
}

// Unusable reports whether err means that the archive itself is damaged, unreadable or not signed
// by the required key, as opposed to a failure to reach the destination.
func Unusable(err error) bool {
	return errors.Is(err, archive.ErrDamaged) ||
		errors.Is(err, archive.ErrTruncated) ||
		errors.Is(err, archive.ErrFormat) ||
		errors.Is(err, archive.ErrSignature) ||
		errors.Is(err, bucket.ErrUnreadable)
}

// Tail returns the end of the log archives if they stop short of the newest full backup. It reports
// false if there are none or they reach the backup. An archiver that resumes at the tail, rather
// than after the backup, leaves no gap.
func (l *Line) Tail(
	ctx context.Context, b bucket.Bucket, keys archive.Keys,
) (tail Link, ok bool, err error) {
	newest := l.newestFull()
	for _, full := range slices.Backward(l.Fulls) {
		reach, end := l.Reach(full.Index)
		if end == nil {
			continue
		}
		if reach >= newest.Index {
			return Link{}, false, nil
		}

		manifest, err := ReadManifest(ctx, b, end.Name, keys)
		if Unusable(err) {
			return Link{}, false, nil
		}
		return LinkOf(manifest), err == nil, err
	}
	return Link{}, false, nil
}
