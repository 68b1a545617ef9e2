//go:build system

package compat

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store"
)

// TestStoredVote checks that a member knows the term and the vote that a release stored. One that forgot them could vote twice in a term.
func TestStoredVote(t *testing.T) {
	t.Parallel()
	const term, candidate = 2, "127.0.0.1:7912" // each archive is from a member's first election
	for _, r := range releases {
		for _, data := range r.directories {
			t.Run(r.version+"/"+data, func(t *testing.T) {
				t.Parallel()
				s := unpack(t, r)
				if got, want := readVote(t, s.path(data)), (vote{term, term, candidate}); got != want {
					t.Errorf("stored vote: got %+v, want %+v", got, want)
				}
				s.serve(data)
				s.command("queue", "list") // waits for the election
				var status struct {
					Term uint64 `json:"term"`
				}
				s.decode(s.command("cluster", "status", "-o", "json"), &status)
				if status.Term <= term {
					t.Errorf("the member leads in term %d, want a term after %d", status.Term, term)
				}
			})
		}
	}
}

// vote is a member's term, and its last vote.
type vote struct {
	term, voteTerm uint64
	candidate      string
}

func readVote(t *testing.T, dir string) vote {
	t.Helper()
	log, err := store.OpenLog(store.Options{Dir: dir, Logger: slog.New(slog.DiscardHandler), Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	term, termErr := log.GetUint64([]byte("CurrentTerm"))
	voteTerm, voteErr := log.GetUint64([]byte("LastVoteTerm"))
	candidate, candidateErr := log.Get([]byte("LastVoteCand"))
	if err := errors.Join(termErr, voteErr, candidateErr, log.Close()); err != nil {
		t.Fatal(err)
	}
	return vote{term, voteTerm, string(candidate)}
}
