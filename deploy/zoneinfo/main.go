// Zoneinfo compiles a release of the IANA time zone database into the archive that the binary
// embeds. It needs zic.
//
//	go run ./deploy/zoneinfo tzdata.zi internal/base/zoneinfo/zoneinfo.zip
package main

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/rowlock/rowlock/internal/base/zoneinfo"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: zoneinfo tzdata.zi ARCHIVE")
		os.Exit(2)
	}
	if err := refresh(context.Background(), os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "zoneinfo:", err)
		os.Exit(1)
	}
}

// refresh replaces an archive with the zones of a tzdata.zi, unless the archive is newer.
func refresh(ctx context.Context, source, archive string) error {
	version := zoneinfo.VersionOf(os.DirFS(filepath.Dir(source)))
	if version == "" || filepath.Base(source) != "tzdata.zi" {
		return fmt.Errorf("%s: want a tzdata.zi whose first line has its version", source)
	}
	if current := archiveVersion(archive); current > version {
		return fmt.Errorf("%s has version %s, which is older than the archive's %s", source, version, current)
	}

	dir, err := os.MkdirTemp("", "zoneinfo")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	// Fat files list every transition up to 2037. Older versions of zic write wrong slim files.
	if out, err := exec.CommandContext(ctx, "zic", "-b", "fat", "-d", dir, source).CombinedOutput(); err != nil {
		return fmt.Errorf("zic: %w: %s", err, out)
	}
	if err := os.WriteFile(filepath.Join(dir, "+VERSION"), []byte(version+"\n"), 0o600); err != nil {
		return err
	}
	packed, err := pack(os.DirFS(dir))
	if err != nil {
		return err
	}
	fmt.Println("time zone data", version)
	return os.WriteFile(archive, packed, 0o644)
}

// archiveVersion returns the version of an archive, or "" if it cannot be read.
func archiveVersion(path string) string {
	archive, err := zip.OpenReader(path)
	if err != nil {
		return ""
	}
	defer func() { _ = archive.Close() }()
	return zoneinfo.VersionOf(archive)
}

// pack returns a zip archive of files. It records no times, so the same files give the same archive.
func pack(files fs.FS) ([]byte, error) {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		file, err := archive.Create(name)
		if err != nil {
			return err
		}
		_, err = file.Write(content)
		return err
	})
	if err == nil {
		err = archive.Close()
	}
	return packed.Bytes(), err
}
