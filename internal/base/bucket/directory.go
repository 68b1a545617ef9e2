package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/writeback"
)

// directory is a Bucket that stores each object as a file. Incomplete files have hidden names. As
// in a data directory, what root creates gets the owner of its directory, so that a command under
// sudo leaves nothing that the server cannot read, extend or prune.
type directory struct{ root string }

// tempPrefix is the name prefix of a file that is being written.
const tempPrefix = ".unfinished-"

// staleAfter is the age at which a temporary file is assumed to have been left by a dead process.
const staleAfter = 24 * time.Hour

// OpenDir returns the Bucket in a directory, without accessing it.
func OpenDir(path string) (Bucket, error) {
	root, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAddress, err)
	}
	return &directory{root: root}, nil
}

func (d *directory) String() string { return d.root }

func (d *directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// Put writes a temporary file, syncs it, and renames it.
func (d *directory) Put(ctx context.Context, name string, r io.Reader) (int64, error) {
	if err := CheckName(name); err != nil {
		return 0, err
	}
	path := d.path(name)
	if err := disk.MakeOwnedDirs(filepath.Dir(path)); err != nil {
		return 0, fmt.Errorf("write %s: %w", path, noSpace(err))
	}
	removeStale(filepath.Dir(path))
	f, err := disk.CreateTemp(filepath.Dir(path), tempPrefix)
	if err != nil {
		return 0, fmt.Errorf("write %s: %w", path, noSpace(err))
	}
	n, err := io.Copy(writeback.New(f, 0), ContextReader(ctx, r))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
		return 0, fmt.Errorf("write %s: %w", path, noSpace(err))
	}
	return n, disk.Sync(filepath.Dir(path))
}

// removeStale removes stale temporary files from dir. It ignores errors, because leftover files are
// harmless.
func removeStale(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), tempPrefix) && time.Since(info.ModTime()) > staleAfter {
			os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// Open opens the file.
func (d *directory) Open(_ context.Context, name string) (Object, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	f, err := os.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, d.path(name))
	}
	if err != nil {
		return nil, unreadable(d.path(name), err)
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%w: %s is not a file", ErrNotFound, d.path(name))
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return &file{File: f, size: info.Size()}, nil
}

type file struct {
	*os.File
	size int64
}

func (f *file) Size() int64 { return f.size }

// List walks the directory. It follows symbolic links, as Put and Open do.
func (d *directory) List(ctx context.Context, prefix string) ([]Info, error) {
	w := walk{ctx: ctx, root: d.root, prefix: prefix}
	err := w.directory("", nil)
	if err == nil && w.vanished { // its replacement may have been created after the directory was read
		w.found = nil
		err = w.directory("", nil)
	}
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", d.root, err)
	}
	slices.SortFunc(w.found, func(a, b Info) int { return strings.Compare(a.Name, b.Name) })
	return w.found, nil
}

// walk collects the objects in a directory tree.
type walk struct {
	ctx    context.Context
	root   string
	prefix string
	found  []Info

	vanished bool // a file was removed during the walk
}

// directory visits the named directory. above holds its ancestors, to detect cycles of symbolic
// links. An unreadable subdirectory is listed with its error, but an unreadable root ends the walk.
func (w *walk) directory(name string, above []fs.FileInfo) error {
	path := filepath.Join(w.root, filepath.FromSlash(name))
	self, err := os.Stat(path)
	if err == nil {
		if slices.ContainsFunc(above, func(a fs.FileInfo) bool { return os.SameFile(a, self) }) {
			return nil
		}
		above = append(slices.Clip(above), self)
	}
	entries, readErr := os.ReadDir(path)
	if err = errors.Join(err, readErr); errors.Is(err, fs.ErrNotExist) { // not created yet, or just removed
		err = nil
	}
	if err != nil {
		if err = unreadable(path, err); name == "" || !errors.Is(err, ErrUnreadable) {
			return err
		}
		w.found = append(w.found, Info{Name: name, Err: err})
	}
	for _, e := range entries {
		if w.ctx.Err() != nil {
			return w.ctx.Err()
		}
		below := strings.TrimPrefix(name+"/"+e.Name(), "/")
		if strings.HasPrefix(e.Name(), ".") || (!strings.HasPrefix(below, w.prefix) && !strings.HasPrefix(w.prefix, below+"/")) {
			continue
		}
		if err := w.entry(below, above); err != nil {
			return err
		}
	}
	return nil
}

func (w *walk) entry(name string, above []fs.FileInfo) error {
	path := filepath.Join(w.root, filepath.FromSlash(name))
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		w.vanished = true
	case err != nil:
		if err = unreadable(path, err); !errors.Is(err, ErrUnreadable) {
			return err
		}
		w.found = append(w.found, Info{Name: name, Err: err})
	case info.IsDir():
		return w.directory(name, above)
	case info.Mode().IsRegular() && strings.HasPrefix(name, w.prefix):
		w.found = append(w.found, Info{Name: name, Size: info.Size(), Modified: info.ModTime()})
	}
	return nil
}

// unreadable wraps err in ErrUnreadable if it is a lasting problem with this one path, as opposed
// to a transient one such as too many open files.
func unreadable(path string, err error) error {
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EIO) && !errors.Is(err, syscall.ELOOP) {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return fmt.Errorf("%w: %s (%w): give the server's user read permission, or remove it", ErrUnreadable, path, err)
}

// Remove removes the file.
func (d *directory) Remove(_ context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	err := os.Remove(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove object: %w", err)
	}
	return disk.Sync(filepath.Dir(d.path(name)))
}

// Present returns ErrMissing if the directory does not exist.
func (d *directory) Present(context.Context) error {
	info, err := os.Stat(d.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: there is no directory %s", ErrMissing, d.root)
	case err != nil:
		return fmt.Errorf("check the destination: %w", err)
	case !info.IsDir():
		return fmt.Errorf("%w: %s is a file, not a directory", ErrMissing, d.root)
	}
	return nil
}

// Probe creates the directory, and then creates and removes a file in it.
func (d *directory) Probe(context.Context) error {
	if err := disk.MakeOwnedDirs(d.root); err != nil {
		return d.unwritable(err)
	}
	f, err := disk.CreateTemp(d.root, tempPrefix)
	if err != nil {
		return d.unwritable(err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// unwritable wraps err in ErrRefused if an operator must fix it, as opposed to a possibly transient
// error such as a full disk.
func (d *directory) unwritable(err error) error {
	var remedy string
	switch {
	case errors.Is(err, syscall.EROFS):
		remedy = "mount it for writing (under systemd, create it and list it in the unit's ReadWritePaths=)"
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.ENOTDIR):
		remedy = "give the server's user write permission"
	default:
		return fmt.Errorf("%s is not writable: %w", d.root, noSpace(err))
	}
	return fmt.Errorf("%w: %s is not writable (%w): %s, or choose another directory", ErrRefused, d.root, err, remedy)
}

// noSpace turns the errors of a full disk, a quota or a file size limit into ErrNoSpace.
func noSpace(err error) error {
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG} {
		if errors.Is(err, full) {
			return fmt.Errorf("%w: %w", ErrNoSpace, err)
		}
	}
	return err
}

// ContextReader returns a reader that fails once ctx is done.
func ContextReader(ctx context.Context, r io.Reader) io.Reader { return &contextReader{ctx, r} }

type contextReader struct {
	ctx  context.Context
	from io.Reader
}

func (p *contextReader) Read(b []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, err
	}
	return p.from.Read(b)
}
