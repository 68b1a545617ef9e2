package zoneinfo

import (
	"archive/zip"
	_ "embed"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

// archive has the compiled files of the IANA time zone database, which is in the public domain.
//
//go:embed zoneinfo.zip
var archive string

// openEmbedded returns the files in archive.
func openEmbedded() *zip.Reader {
	files, err := zip.NewReader(strings.NewReader(archive), int64(len(archive)))
	if err != nil {
		panic("zoneinfo: the embedded archive is damaged: " + err.Error())
	}
	return files
}

// openPath returns the files in a directory or a zip file. A zip file stays open.
func openPath(path string) (fs.FS, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return os.DirFS(path), nil
	}
	return zip.OpenReader(path)
}

// versionLine matches the start of tzdata.zi, which Linux distributions install, and of +VERSION,
// which macOS and the embedded archive have. It omits a suffix such as -rearguard.
var versionLine = regexp.MustCompile(`^(?:# version )?(\d{4}[a-z]+)\b`)

// VersionOf returns the version of a set of zone files, such as 2026a, or "" if they state none. Of
// two versions, the newer is the greater string.
func VersionOf(files fs.FS) string {
	for _, name := range []string{"+VERSION", "tzdata.zi"} {
		if match := versionLine.FindSubmatch(readStart(files, name)); match != nil {
			return string(match[1])
		}
	}
	return ""
}

// readStart returns the first bytes of a file, or none if it cannot be read.
func readStart(files fs.FS, name string) []byte {
	file, err := files.Open(name)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()

	const length = 64
	start, _ := io.ReadAll(io.LimitReader(file, length))
	return start
}
