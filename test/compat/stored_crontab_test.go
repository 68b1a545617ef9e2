//go:build system

package compat

import (
	"os"
	"strings"
	"testing"
)

// TestStoredCronJob checks that an import of the same crontab still owns the stored schedule, and that a worker runs its command.
func TestStoredCronJob(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		if !r.crontab {
			continue
		}
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			const name = "true-ac8b6e"
			s := unpack(t, r)
			s.serve("data")
			if err := os.WriteFile(s.path("crontab"), []byte("0 4 1 1 * /usr/bin/true\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			out := s.command("schedule", "import", s.path("crontab"), "--zone", "UTC", "--queue", "host-a", "--source", "host-a", "--apply")
			if got := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(got, name+" unchanged") {
				t.Errorf("repeated import: got %s, want %s unchanged", out, name)
			}
			s.checkListings()

			s.command("schedule", "trigger", name)
			if r.replaces {
				waiting := s.firstTask("host-a", "pending")
				s.command("schedule", "trigger", name)
				if got := s.firstTask("host-a", "cancelled"); got != waiting {
					t.Errorf("replaced run: got %s, want %s", got, waiting)
				}
			}
			s.command("worker", "--crontab", "--crontab-without-tokens", "--queues", "host-a", "--max-tasks", "1")
			s.firstTask("host-a", "completed")
		})
	}
}
