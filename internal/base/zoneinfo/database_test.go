package zoneinfo

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"pgregory.net/rapid"
)

const hour = 3600

// winterOffset returns the offset of a zone from UTC in December 2030, in seconds.
func winterOffset(t *testing.T, d *database, name string) int {
	t.Helper()
	zone, err := d.load(name)
	if err != nil {
		t.Fatal(err)
	}
	_, offset := time.Date(2030, 12, 15, 12, 0, 0, 0, zone).Zone()
	return offset
}

// dirWith returns a directory with a tzdata.zi and one zone, America/Vancouver, which has the rules of another zone.
func dirWith(t *testing.T, firstLine, rulesOf string) string {
	t.Helper()
	rules, err := fs.ReadFile(process().embedded, rulesOf)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	files := fstest.MapFS{"tzdata.zi": {Data: []byte(firstLine + "\n")}, "America/Vancouver": {Data: rules}}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestChoiceOfData(t *testing.T) {
	own := VersionOf(process().embedded)
	const ownOffset = -7 * hour // British Columbia stopped turning its clocks back in 2026
	older := dirWith(t, "# version 2025b", "America/Los_Angeles")
	newer := dirWith(t, "# version 2999a-rearguard", "Asia/Tokyo")
	unversioned := dirWith(t, "# version unknown", "Europe/Berlin")
	missing := filepath.Join(t.TempDir(), "missing")

	for name, c := range map[string]struct {
		override, host string
		version        string
		offset         int
		ignored        bool
	}{
		"no host data":               {host: missing, version: own, offset: ownOffset},
		"older host":                 {host: older, version: own, offset: ownOffset},
		"host of the same version":   {host: dirWith(t, "# version "+own, "Asia/Tokyo"), version: own, offset: ownOffset},
		"host without a version":     {host: unversioned, version: own, offset: ownOffset},
		"newer host":                 {host: newer, version: "2999a", offset: 9 * hour},
		"newer host, damaged zone":   {host: dirWith(t, "# version 2999a", "+VERSION"), version: "2999a", offset: ownOffset},
		"older override":             {override: older, host: newer, version: "2025b", offset: -8 * hour},
		"override without a version": {override: unversioned, host: newer, version: "unknown", offset: hour},
		"override in a zip file":     {override: "zoneinfo.zip", host: newer, version: own, offset: ownOffset},
		"missing override":           {override: missing, host: older, version: own, offset: ownOffset, ignored: true},
		"override of another format": {override: "doc.go", host: older, version: own, offset: ownOffset, ignored: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(c.override, c.host)
			if d.version != c.version || (d.problem != nil) != c.ignored {
				t.Errorf("got version %q and problem %v, want %q", d.version, d.problem, c.version)
			}
			if got := winterOffset(t, d, "America/Vancouver"); got != c.offset {
				t.Errorf("got offset %d, want %d", got, c.offset)
			}
			if got := winterOffset(t, d, "Asia/Calcutta"); got != 11*hour/2 {
				t.Errorf("got offset %d for a zone that only the embedded data has", got)
			}
		})
	}
}

func TestOtherFilesAreNoZones(t *testing.T) {
	dir := dirWith(t, "# version 2999a", "Asia/Tokyo")
	d := newDatabase(filepath.Join(dir, "America"))
	for _, name := range []string{"Mars", "Europe", "Europe/", "+VERSION", "../America/Vancouver", filepath.Join(dir, "America/Vancouver")} {
		if zone, err := d.load(name); err == nil {
			t.Errorf("%q was loaded as %v", name, zone)
		}
	}
}

func TestVersionOfReadsWhatWasWritten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		version := rapid.StringMatching(`20\d\d[a-z]{1,2}`).Draw(t, "version")
		text := version + rapid.SampledFrom([]string{"", "\n", "\r\n", "-rearguard\n", "\n# version 2999z\n"}).Draw(t, "end")
		for name, start := range map[string]string{"+VERSION": "", "tzdata.zi": "# version "} {
			if got := VersionOf(fstest.MapFS{name: {Data: []byte(start + text)}}); got != version {
				t.Fatalf("%s with %q: got %q", name, start+text, got)
			}
		}
	})
}

// TestEveryEmbeddedZone loads each zone, and spells its name in lower case, in upper case and with spaces.
func TestEveryEmbeddedZone(t *testing.T) {
	files := process().embedded.File
	if len(files) < 590 {
		t.Fatalf("the archive has only %d files", len(files))
	}
	for _, file := range files {
		name := file.Name
		if name == "+VERSION" {
			continue
		}
		data, err := fs.ReadFile(process().embedded, name)
		if err == nil {
			_, err = time.LoadLocationFromTZData(name, data)
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for _, text := range []string{name, strings.ToLower(name), " " + strings.ToUpper(name) + "\n", strings.ReplaceAll(name, "_", " ")} {
			if got := Spelling(text); got != name {
				t.Errorf("%q: got %q, want %q", text, got, name)
			}
		}
	}
	for _, text := range []string{"", " ", "Mars", "../etc", "Europe/"} {
		if got := Spelling(text); got != text {
			t.Errorf("%q: got %q", text, got)
		}
	}
}
