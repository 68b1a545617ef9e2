package doctor

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/store/disk"
)

// fsyncSamples is the number of fsyncs whose duration is averaged.
const fsyncSamples = 8

// dataDir examines a data directory on this machine.
func (d *Doctor) dataDir() {
	dir := d.DataDir
	info, err := os.Stat(dir)
	switch {
	case err != nil:
		d.add(Bad, "data", dir, "specify the server's --data-dir", "%s", innermostMessage(err))
		return
	case !info.IsDir():
		d.add(Bad, "data", dir, "specify the directory, not a file in it", "is not a directory")
		return
	}
	if free, total, err := disk.Space(dir); err != nil {
		d.add(Unknown, "disk", dir, "", "%s", err)
	} else {
		d.checkDiskUsage(dir, free, total)
	}
	d.permissions(dir, os.Geteuid())
	took, err := timeFsync(dir)
	if err != nil {
		d.add(Bad, "fsync", dir, "make sure that the server's user has write permission and that the "+
			"disk has free space", "is not writable: %s", innermostMessage(err))
		return
	}
	d.fsync(dir, "takes %s", took)
}

// timeFsync returns the mean duration of a 4 KiB write and fsync, measured with a temporary file in
// dir.
func timeFsync(dir string) (took time.Duration, err error) {
	f, err := disk.CreateTemp(dir, ".doctor-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	block := make([]byte, 4096)
	for range fsyncSamples {
		start := time.Now()
		if _, err := f.Write(block); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
		took += time.Since(start)
	}
	return took / fsyncSamples, nil
}

// permissions checks that other users cannot read the data directory, and that user owns all files
// in it. Root examines the directory on behalf of its owner.
func (d *Doctor) permissions(dir string, user int) {
	open := ""
	foreign := ""
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // The server removed the file during the walk.
			return nil
		} else if err != nil {
			return err
		}
		if info.Mode().Perm()&0o077 != 0 && open == "" {
			open = path
		}
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && user == 0 && path == dir {
			user = int(owner.Uid)
		} else if ok && int(owner.Uid) != user && foreign == "" {
			foreign = path
		}
		if e.IsDir() && info.Mode().Perm()&0o077 == 0 && path == dir {
			open = "-" // Other users cannot reach the directory's contents.
		}
		return nil
	})
	switch {
	case err != nil:
		d.add(Bad, "files", dir, "run the doctor as the server's user", "%s", innermostMessage(err))
	case open != "" && open != "-":
		d.add(Warning, "files", dir, "chmod -R go= "+advice.ShellWord(dir), "other users can read %s", open)
	case foreign != "":
		d.add(Warning, "files", dir, "run the doctor as the server's user, "+
			"or give the files to that user: chown -R USER: "+advice.ShellWord(dir), "%s belongs to another user", foreign)
	default:
		d.good("files", dir, "readable only by their owner")
	}
}

// files checks the permissions of d.Files and the expiry of d.Certificates.
func (d *Doctor) files() {
	for _, path := range d.Files {
		info, err := os.Stat(path)
		switch {
		case err != nil:
			d.add(Bad, "files", path, "check that the file exists and that this user can read it", "%s", innermostMessage(err))
		case isMountedSecret(info):
			d.good("files", path, "readable only by its owner and this user's group")
		case info.Mode().Perm()&0o077 != 0:
			d.add(Bad, "files", path, "chmod go= "+advice.ShellWord(path), "other users can read it: its mode is %04o", info.Mode().Perm())
		default:
			d.good("files", path, "readable only by its owner")
		}
	}
	for _, path := range d.Certificates {
		d.certificateFile(path)
	}
}

// isMountedSecret reports whether a file looks like a secret that Kubernetes mounted. Such a file
// belongs to another user and is readable by its group.
func isMountedSecret(info fs.FileInfo) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(owner.Uid) != os.Geteuid() && info.Mode().Perm()&0o077 == 0o040
}

func (d *Doctor) certificateFile(path string) {
	text, err := input.ReadFile(path)
	if err != nil {
		d.add(Bad, "certificate", path, "check that the file exists and that this user can read it", "%s", innermostMessage(err))
		return
	}
	found := false
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if block.Type != "CERTIFICATE" || err != nil {
			continue
		}
		found = true
		d.checkCertificate("certificate", path, cert)
	}
	if !found {
		d.add(Bad, "certificate", path, "specify a PEM file", "contains no certificate")
	}
}
