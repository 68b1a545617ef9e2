package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/store/disk"
)

// A note is a small JSON file in which a member remembers the health of its files across restarts.
// Each is a file of its own, so that older versions neither read nor erase it. A note that cannot
// be read counts as absent: the next scrub finds the damage again. The caller must hold the
// directory's lock to write one.

// maxProblemBytes keeps a note within the size that readNote accepts.
const maxProblemBytes = 500

// ProblemOf returns the text of an error as one short line, for a note or a member's status.
func ProblemOf(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", ", ")
	return excerpt.Head(text, maxProblemBytes)
}

// DamageMark records that a member has confirmed damage in its files.
type DamageMark struct {
	Problem string `json:"problem"`
	Fatal   bool   `json:"fatal,omitempty"` // the damage has ended the server
}

// ReadDamageMark returns the mark of dir, or nil if it has none.
func ReadDamageMark(dir string) *DamageMark { return readNote[DamageMark](dir, damagedName) }

// SetDamageMark durably sets the mark of dir, or removes it if mark is nil.
func SetDamageMark(dir string, mark *DamageMark) error {
	if mark != nil {
		return writeNote(dir, damagedName, mark)
	}
	err := os.Remove(Dir(dir).path(damagedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, disk.Sync(dir))
}

// LastScrub returns when the last complete scrub of dir ended, or the zero time if there was none.
func LastScrub(dir string) time.Time {
	if at := readNote[time.Time](dir, scrubbedName); at != nil {
		return *at
	}
	return time.Time{}
}

// SetLastScrub durably records the end of a scrub.
func SetLastScrub(dir string, at time.Time) error { return writeNote(dir, scrubbedName, at.UTC()) }

// RepairNote records a member's last repair of itself.
type RepairNote struct {
	At      time.Time `json:"at"`
	Action  string    `json:"action"`
	Problem string    `json:"problem"`
	// Aside names the subdirectory into which this repair has moved the old files, if any.
	Aside string `json:"aside,omitempty"`
	// Applied is set once the files have changed, and Audited once the audit log has the repair.
	Applied bool `json:"applied"`
	Audited bool `json:"audited"`
}

// LastRepair returns the note of the last repair of dir, or nil if there was none.
func LastRepair(dir string) *RepairNote { return readNote[RepairNote](dir, repairedName) }

// SetLastRepair durably records a repair.
func SetLastRepair(dir string, note RepairNote) error { return writeNote(dir, repairedName, note) }

func readNote[T any](dir, name string) *T {
	note := new(T)
	text, ok := readSmallFile(Dir(dir).path(name))
	if !ok || json.Unmarshal(text, note) != nil {
		return nil
	}
	return note
}

func writeNote(dir, name string, note any) error {
	// If the directory has been emptied, a note would make the next start take it for another
	// program's; see Dir.own.
	if _, err := os.Lstat(Dir(dir).path(tagName)); err != nil {
		return fmt.Errorf("write the note %q: %w", name, err)
	}

	text, err := json.Marshal(note)
	if err == nil {
		err = disk.WriteDurably(Dir(dir).path(name), append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write the note %q: %w", name, disk.NoSpace(err))
	}
	return nil
}
