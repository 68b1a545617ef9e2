package task_test

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func (d *direct) notes(team task.Team, n, bytes int) {
	note := task.AuditNote{Who: string(team), Team: team, Queues: team, Target: strings.Repeat("t", bytes)}
	d.do(slices.Repeat([]task.Command{&task.Audited{Note: note}}, n)...)
}

// auditsOf counts a team's records, and checks that the newest seal describes the reserve.
func (d *direct) auditsOf(team task.Team) (n int) {
	d.t.Helper()
	m := d.machine()
	kept, chain := m.View().KeptAudit(0, 1<<20), m.View().Audit(0, 1<<20)
	var hashes []byte
	var seal task.AuditSeal
	for _, r := range slices.Concat(kept, chain) {
		if s, ok := r.Seal(); ok {
			seal = s
		}
		if r.Kept {
			hashes = append(hashes, r.Hash[:]...)
		}
		if r.Team == team {
			n++
		}
	}
	if len(kept) > 0 || seal.Before != 0 && seal.Count > 0 {
		same(d.t, "seal", seal, task.AuditSeal{Count: uint64(len(kept)), Before: chain[0].Sequence, Digest: sha256.Sum256(hashes)})
	}
	if found := m.Check(5); len(found) > 0 {
		d.t.Fatal(found)
	}
	return n
}

func TestFloodKeepsOtherTeamsAuditRecords(t *testing.T) {
	t.Parallel()
	d := newSharing(t)
	d.notes("mail.*", 3, 10)
	d.reload()
	d.notes("billing.*", 1500, 16<<10)
	hash := d.machine().Hash()
	d.reload()
	same(t, "state hash after a restart", d.machine().Hash(), hash)
	same(t, "mail's records", d.auditsOf("mail.*"), 3)
	if n := d.auditsOf("billing.*"); n < 990 || n > 1024 {
		t.Errorf("billing has %d records of 16 KiB, want about 16 MiB of them", n)
	}
	same(t, "records that a restore keeps", len(d.machine().Kept()), 3+len(d.view().Audit(0, 1<<20)))

	d.clock += 402 * day
	if at, ok := d.view().NextTimer(); !ok || at > d.clock {
		t.Error("no timer is due for the expired records")
	}
	d.do(&task.Tick{})
	same(t, "mail's records after they expired", d.auditsOf("mail.*"), 0)
}

// TestAuditReserveIsShared lets teams flood a small log in turn, with restarts and the passage of time in between.
func TestAuditReserveIsShared(t *testing.T) {
	t.Parallel()
	d, random := newSharing(t), rand.New(rand.NewPCG(48, 0))
	const limit = 128
	tighten := func() {
		for _, r := range d.replicas {
			r.machine.TightenAudit(limit)
		}
	}
	tighten()
	d.notes("quiet", 10, 0)
	for range 100 {
		d.notes(task.Team('a'+rune(random.IntN(4))), 1+random.IntN(limit), random.IntN(100))
		if random.IntN(3) == 0 {
			d.clock += day
			d.reload()
			tighten()
		}
		same(t, "records of the quiet team", d.auditsOf("quiet"), 10)
		kept, chain := d.view().KeptAudit(0, 1<<20), d.view().Audit(0, 1<<20)
		if len(kept) > limit/2 || len(chain) > limit {
			t.Fatalf("got %d kept records and %d in the chain, want at most %d and %d", len(kept), len(chain), limit/2, limit)
		}
		if n := len(kept); n > 3 {
			same(t, "a page", d.view().KeptAudit(kept[0].Sequence, 2), kept[1:3])
			same(t, "a page from the end", d.view().KeptAuditBefore(kept[n-1].Sequence, 2), []task.AuditRecord{kept[n-2], kept[n-3]})
		}
	}
}
