// Package stored unpacks data that an earlier release wrote, for the tests of an upgrade. This
// version cannot write such data, because it runs at no feature level below task.MinLevel.
//
// This package is not for applications; see docs/reference/go-packages.md.
package stored

import (
	"archive/zip"
	"os"
	"testing"
)

// Unpack extracts a ZIP file into a new temporary directory, and returns that directory.
func Unpack(t testing.TB, path string) string {
	t.Helper()
	archive, err := zip.OpenReader(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = archive.Close() }()

	dir := t.TempDir()
	if err := os.CopyFS(dir, archive); err != nil {
		t.Fatal(err)
	}
	return dir
}
