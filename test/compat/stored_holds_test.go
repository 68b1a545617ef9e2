//go:build system

package compat

import "strings"

// The queue sync has a task of the fair key acme, which is held until it is lifted, and a later one of globex, which has its own limits.
// Its kind export is held for 9000 hours.

// checkKeys compares the holds and limits of the fair keys with those that the release reported.
func (s *stored) checkKeys() {
	s.t.Helper()
	var before, after any
	s.decode(readFile(s.t, s.path("keys.json")), &before)
	s.decode(s.command("queue", "keys", "sync", "-o", "json"), &after)
	s.checkSubset("keys", before, after)
}

// resumeHeldKey checks that a worker skips the held tasks, and gets that of the key once its hold is lifted. It leaves a task of the held
// kind for resumeHeldKind.
func (s *stored) resumeHeldKey() {
	s.command("enqueue", "sync", "--kind", "export", "--priority", "9")
	s.command("enqueue", "sync", "--kind", "last", "--priority", "0")
	s.expectNextKinds("globex", "last")
	s.command("queue", "lift", "sync", "--fair-key", "acme")
	s.expectNextKinds("acme")
}

// resumeHeldKind checks that the hold on the kind has ended by itself.
func (s *stored) resumeHeldKind() { s.expectNextKinds("export") }

// expectNextKinds runs one task of the queue sync for each kind, and checks their order.
func (s *stored) expectNextKinds(kinds ...string) {
	s.t.Helper()
	for _, want := range kinds {
		s.command("worker", "--queues", "sync", "--max-tasks", "1", "--exec", `echo "$ROWLOCK_KIND" >'`+s.path("kind")+`'`)
		if got := strings.TrimSpace(string(readFile(s.t, s.path("kind")))); got != want {
			s.t.Fatalf("kind of the next task: got %s, want %s", got, want)
		}
	}
}
