package zoneinfo

import (
	"archive/zip"
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"
)

// Load returns the time zone with an IANA name. Like time.LoadLocation, it returns UTC for "" and
// "UTC", and the local zone for "Local".
func Load(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	return process().load(name)
}

// Version returns the version of the data in use, such as 2026a. It is "unknown" if ZONEINFO names
// data that states no version.
func Version() string { return process().version }

// Problem returns why ZONEINFO is ignored, or nil.
func Problem() error { return process().problem }

// shared holds the database of this process. With sync.OnceValue, the linker would keep the embedded
// data in a program that loads no zone.
var shared struct {
	once     sync.Once
	database *database
}

// process returns the database of this process.
func process() *database {
	shared.once.Do(func() {
		shared.database = newDatabase(os.Getenv("ZONEINFO"), "/usr/share/zoneinfo", "/etc/zoneinfo")
	})
	return shared.database
}

// database finds zones in a list of sources.
type database struct {
	embedded *zip.Reader

	sources []fs.FS // in order of preference
	version string  // of the first source
	problem error   // why the override is not among the sources

	// zones caches the zones by name. It needs no eviction, because it has only the names of files.
	zones sync.Map
}

// newDatabase chooses the sources. override is the path of the preferred data, or "".
func newDatabase(override string, hostDirs ...string) *database {
	d := &database{embedded: openEmbedded()}
	d.prefer(d.embedded)
	for _, dir := range hostDirs {
		if host := os.DirFS(dir); VersionOf(host) > VersionOf(d.sources[0]) {
			d.prefer(host)
		}
	}

	if override != "" {
		files, err := openPath(override)
		if err != nil {
			d.problem = fmt.Errorf("ZONEINFO=%s is neither a directory nor a zip file: %w", override, err)
		} else {
			d.prefer(files)
		}
	}

	d.version = cmp.Or(VersionOf(d.sources[0]), "unknown")
	return d
}

func (d *database) prefer(files fs.FS) { d.sources = slices.Insert(d.sources, 0, files) }

func (d *database) load(name string) (*time.Location, error) {
	if zone, ok := d.zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := d.read(name)
	if err == nil && fs.ValidPath(name) { // a file has countless other paths, such as ./UTC
		d.zones.Store(name, zone)
	}
	return zone, err
}

// read returns a zone from the first source that has a valid file for it.
func (d *database) read(name string) (*time.Location, error) {
	for _, files := range d.sources {
		data, err := fs.ReadFile(files, name)
		if err != nil {
			continue
		}
		if zone, err := time.LoadLocationFromTZData(name, data); err == nil {
			return zone, nil
		}
	}
	return time.LoadLocation(name)
}
