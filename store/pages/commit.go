package pages

import (
	"io"
	"io/fs"
)

// File is an open bbolt file.
type File interface {
	io.ReaderAt
	Stat() (fs.FileInfo, error)
}

// Commit is one commit of an open bbolt file, which may be in use.
type Commit struct {
	file File
	meta meta
}

// LastCommit returns the last commit of f. No commit may be in progress during the call. It returns
// ErrCorrupt if the file has no valid meta page, or is truncated.
func LastCommit(f File) (Commit, error) {
	m, err := (&checker{file: f}).lastCommit()
	return Commit{file: f, meta: m}, err
}

// Check is like the function Check, but reads only the pages that it has reached, so that v sets the
// pace. If the file is in use, a read transaction must keep the commit's pages from being reused.
func (c Commit) Check(v Visitor) error {
	return (&checker{file: c.file, visitor: v}).checkCommit(c.meta)
}
