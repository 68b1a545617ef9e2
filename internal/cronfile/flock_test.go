package cronfile

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestFlockDecidesTheOverlapPolicy(t *testing.T) {
	const skips, fails, silent = "gets the overlap policy skip", "cannot get its lock: add '-E 0'", ""
	for _, c := range []struct{ command, overlap, note string }{
		{"flock -n /l job", "skip", skips},
		{"/usr/bin/flock --nonblock /l job >/dev/null 2>&1", "skip", skips},
		{"flock --nb /l job # slow; see the wiki", "skip", skips},
		{"flock -xn /l -c 'a; b'", "skip", skips},
		{`flock -w 0 "/l" sh -c "a; b" | logger`, "skip", skips},
		{"cd /srv && A=1 sudo -u app nice -n 5 flock -E 75 -n /l job", "skip", skips},
		{"bash -lc 'cd /srv; flock --timeout=0 /l job'", "skip", skips},
		{"(flock -n 9 || exit 1; job) 9>/l", "skip", skips},
		{"exec 200>/l; flock -n 200 && job", "skip", skips},
		{"flock -n -E 0 /l job", "skip", silent},
		{"flock -sn /l job", "replace_waiting", fails},
		{"flock -w 30 /l job", "replace_waiting", fails},
		{"report; flock -n /l job", "replace_waiting", fails},
		{"flock -n /l job; report", "replace_waiting", fails},
		{"flock /l job -n", "replace_waiting", silent},
		{"flock --no-fork /l nice -n 5 job", "replace_waiting", silent},
		{"echo flock -n /l", "replace_waiting", silent},
		{"flock", "replace_waiting", silent},
	} {
		schedules, notes := convert(t, "* * * * * "+c.command)
		if got := schedules[0].Task.Payload.(Command).Command; got != c.command {
			t.Errorf("got the command %q, want %q", got, c.command)
		}
		if got := schedules[0].Overlap; got != c.overlap || !strings.Contains(notes, c.note) || strings.Contains(notes, "flock") != (c.note != silent) {
			t.Errorf("%s: got %s and the notes %q, want %s and %q", c.command, got, notes, c.overlap, c.note)
		}
	}
}

func TestEntriesThatShareALockAreNamed(t *testing.T) {
	_, notes := convert(t, `* * * * * flock -n /run/db.lock a
* * * * * flock /run//db.lock b
* * * * * (flock -n 9 && c) 9>/run/db.lock
* * * * * (flock -n 9 && d) 9>/run/other.lock`)
	expectNotes(t, notes, "file:1: a run fails while file:2 holds", "file:3: a run fails while file:1 holds", "file:4: because of flock")
	if strings.Contains(notes, "file:2: ") {
		t.Errorf("got %q, want no note on the entry that waits for the lock", notes)
	}
}

// TestFlockOptionsAreReadAsFlockDoes runs the real flock against a lock that is taken, with random spellings of its options.
func TestFlockOptionsAreReadAsFlockDoes(t *testing.T) {
	lock := filepath.Join(t.TempDir(), "lock")
	version, _ := exec.CommandContext(t.Context(), "flock", "--version").Output()
	if !strings.Contains(string(version), "util-linux") {
		t.Skip("needs the flock of util-linux")
	}
	nonblock := rapid.SampledFrom([]string{"-n", "--nb", "--nonblock", "--nonblocking", "--non", "-xn", "-ns", "-w0", "-ow 0", "--wait=0.0", "--timeout 0"})
	others := rapid.SliceOfN(rapid.SampledFrom([]string{"-s", "--shared", "-x", "-e", "--excl", "-E0", "-E 3", "--conflict-exit-code=0", "-o"}), 0, 3)
	rapid.Check(t, func(t *rapid.T) {
		options := append(others.Draw(t, "others"), nonblock.Draw(t, "nonblock"))
		command := "flock " + strings.Join(rapid.Permutation(options).Draw(t, "options"), " ") + " " + lock + " echo ran"
		out, err := exec.CommandContext(t.Context(), "flock", "-s", lock, "-c", command).Output()
		f, ran := flockOf(command), len(out) > 0
		if f.file != lock || f.skipsOverlaps() == ran || !ran && f.failsOnConflict() != (err != nil) {
			t.Fatalf("%s: got %+v, but flock printed %q with the error %v", command, f, out, err)
		}
	})
}
