package store

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
)

// A tree maps paths to the contents of files. The path of a directory ends with a slash.
type tree map[string]string

func (files tree) create(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		parent, file := filepath.Split(name)
		must(t, os.MkdirAll(filepath.Join(dir, parent), 0o700))
		if file != "" {
			must(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
		}
	}
	return dir
}

func readTree(t *testing.T, dir string) tree {
	t.Helper()
	files := tree{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			files[path+"/"] = ""
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, path))
		files[path] = string(content)
		return err
	}))
	return files
}

func openAndClose(dir string) error {
	s, err := Open(testOptions(dir))
	if err != nil {
		return err
	}
	return s.Close()
}

func claimAndClose(dir string) error {
	claims, err := ClaimForRestore([]string{dir})
	if err != nil {
		return err
	}
	return claims[0].Close()
}

func TestAnotherProgramsDirectoryIsRefusedUnchanged(t *testing.T) {
	database := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(database, 0o600, nil)
	must(t, err)
	must(t, db.Close())
	trees := []tree{
		{"state.db": readTree(t, filepath.Dir(database))["db"]},
		{"state.db": ""},
		{"identity.json": `{"name": "shop"}`, "incoming/orders.csv": "a,b"},
		{"incoming/": ""},
		{"lock": "12\n"},
		{"lock": "12\n", "incoming/orders.csv": "a,b"},
		{"lock": "12\n", "incoming/create1/orders.csv": "a,b"},
		{"lock": "12\n", "incoming/": "", "images/logo.png": "png"},
		{"lock": "mine", "incoming/": ""},
	}
	for _, name := range append(usedNames(), "aside-20300131T080000.000Z") {
		trees = append(trees, tree{name: "mine"}, tree{name + "/orders.csv": "a,b"})
	}
	uses := map[string]func(dir string) error{
		"Open": openAndClose, "ClaimForRestore": claimAndClose,
		"Hold":     func(dir string) error { _, err := Hold(dir); return err },
		"Repair":   func(dir string) error { _, err := Repair(t.Context(), testOptions(dir)); return err },
		"CheckDir": func(dir string) error { _, err := CheckDir(t.Context(), dir, CheckOptions{}); return err },
	}
	for _, files := range trees {
		dir := files.create(t)
		before := readTree(t, dir)
		for name, use := range uses {
			if err := use(dir); !errors.Is(err, ErrNotEmpty) || !maps.Equal(readTree(t, dir), before) {
				t.Fatalf("%s of %.40q: got %v and %.40q, want ErrNotEmpty and no change", name, files, err, readTree(t, dir))
			}
		}
	}
}

func TestOtherNamesAreWelcome(t *testing.T) {
	files := tree{"lost+found/": "", "app.sqlite": "rows", "aside-notes": "text", "aside-empty/": "", "uploads/incoming/a": "a"}
	dir := files.create(t)
	before := readTree(t, dir)
	if err := claimAndClose(dir); !errors.Is(err, ErrNotEmpty) || !maps.Equal(readTree(t, dir), before) {
		t.Errorf("a restore: got %v and %q, want ErrNotEmpty and no change", err, readTree(t, dir))
	}
	must(t, openAndClose(dir))
	_, err := SetAside(dir, Identity{NodeID: "a", Incarnation: "1"}, time.Now())
	must(t, err)
	after := readTree(t, dir)
	for name, want := range files {
		if got, ok := after[name]; !ok || got != want {
			t.Errorf("%s was changed or deleted", name)
		}
	}
}

// TestKilledFirstStartRecovers opens what each step of a first start leaves behind, with the tag and, as in releases before 0.6.0, without.
func TestKilledFirstStartRecovers(t *testing.T) {
	complete := t.TempDir()
	must(t, openAndClose(complete))
	must(t, SaveIdentity(complete, Identity{NodeID: "a", Incarnation: "1"}))
	written := readTree(t, complete)
	state, identity := written[stateName], written[identityName]
	for _, files := range []tree{
		{},
		{"lock": ""},
		{"lock": "12\n"},
		{"lock": "12\n", "incoming/": ""},
		{"lock": "", "incoming/": ""}, // the process ID is not synced
		{"lock": "12\n", "incoming/create123/": ""},
		{"lock": "12\n", "incoming/create123/new.db": state[:100]},
		{"lock": "12\n", "incoming/create123/": "", "state.db": state},
		{"lock": "12\n", "state.db": state}, // the next start was killed while it emptied incoming
		{"lock": "12\n", "incoming/": "", "state.db": state, "identity.json.new": ""},
		{"lock": "12\n", "incoming/": "", "state.db": state, "identity.json": identity},
		{"identity.json": identity, "output/": ""},
	} {
		if len(files) != 1 { // an untagged lock alone could be any program's
			if err := openAndClose(files.create(t)); err != nil {
				t.Errorf("%.20q: %v", files, err)
			}
		}
		files[tagName] = ""
		if err := openAndClose(files.create(t)); err != nil {
			t.Errorf("%.20q: %v", files, err)
		}
	}
	must(t, claimAndClose(tree{"lock": "12\n", "incoming/image123": "part", "restoring.new": ""}.create(t)))
}

// TestStartThatOnlyLockedRecovers fails if the tag is created after the lock.
func TestStartThatOnlyLockedRecovers(t *testing.T) {
	dir := t.TempDir()
	release, err := Hold(dir)
	must(t, err)
	must(t, release())
	must(t, openAndClose(dir))
}

// TestEveryPathIsListed covers the names that only rare events create, which all come from the methods of Dir.
func TestEveryPathIsListed(t *testing.T) {
	paths := 0
	for i, d := 0, reflect.ValueOf(Dir("")); i < d.NumMethod(); i++ {
		if path, ok := d.Method(i).Interface().(func() string); ok {
			name, _, _ := strings.Cut(path(), string(filepath.Separator))
			if paths++; !slices.Contains(usedNames(), name) {
				t.Errorf("%s is missing from usedNames", name)
			}
		}
	}
	if paths < 12 {
		t.Errorf("got %d paths, want at least 12", paths)
	}
	dir := t.TempDir()
	aside, err := SetAside(dir, Identity{NodeID: "a", Incarnation: "1"}, time.Now())
	must(t, err)
	if found, err := Dir(dir).existingNames(); err != nil || !strings.HasSuffix(aside, found[len(found)-1]) {
		t.Errorf("got %q, %v, want %s", found, err, aside)
	}
}
