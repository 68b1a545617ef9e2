package swarm

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/test/sim"
)

// damageDisk is the fault of the seeds whose members scrub and repair themselves.
const damageDisk = "damage a disk"

// scrubEvery is the interval of the scrubs in those seeds. They also run during all other faults, which must raise no false alarm.
const scrubEvery = 3 * time.Second

// damageDisk damages the files of one member, and waits until it has healed without an operator.
func (r *run) damageDisk(random *rand.Rand) {
	r.damaging.Store(true)
	defer r.damaging.Store(false)
	m := r.replaceable(random)
	file := oneOf(random, "state.db", "state.db", "state.db", "raft-log/*.wal", "raft.db", "identity.json")

	// After a crash, damage at the end of the log is taken for a torn write, which the guarantees exclude.
	if file == "state.db" && random.IntN(2) == 0 {
		m.Kill()
	} else if err := m.Stop(); err != nil {
		r.violation("%s has not stopped cleanly: %v", m, err)
	}
	os.Remove(filepath.Join(m.Dir(), "repaired")) // as if a day had passed since its last repair

	if random.IntN(5) == 0 {
		r.Logf("delete %s of %s", file, m)
		paths, _ := filepath.Glob(filepath.Join(m.Dir(), file))
		for _, path := range paths {
			os.Remove(path)
		}
	} else {
		m.Damage(file, oneOf(random, flipBits, zeroBlock)(random))
	}

	r.sleep(upTo(random, time.Second))
	started := time.Now()
	m.Start()
	if random.IntN(3) == 0 { // in the middle of the repair
		r.sleep(upTo(random, time.Second))
		m.Kill()
		m.Start()
	}
	r.await(m.Name+" to heal", func() error { return healedSince(m, started) })
	r.awaitHealthy()
}

// healedSince returns nil if a scrub of the member has passed since the given time, and its repair has ended.
func healedSince(m *sim.Member, since time.Time) error {
	status := m.Status()
	repair := store.LastRepair(m.Dir())
	if status.Damage != nil || !status.ScrubbedAt.After(since) || (repair != nil && !repair.Audited) {
		return fmt.Errorf("its damage is %v, its last scrub was at %s, and its repair is %+v", status.Damage, status.ScrubbedAt, repair)
	}
	return nil
}

// usedByte returns the offset of a random byte that is not zero, because most of a file is padding.
func usedByte(random *rand.Rand, contents []byte) int {
	at := random.IntN(len(contents))
	for tries := 0; contents[at] == 0 && tries < len(contents); tries++ {
		at = random.IntN(len(contents))
	}
	return at
}

func flipBits(random *rand.Rand) func([]byte) {
	return func(contents []byte) {
		for range 1 + random.IntN(8) {
			contents[usedByte(random, contents)] ^= 1 << random.IntN(8)
		}
	}
}

func zeroBlock(random *rand.Rand) func([]byte) {
	const block = 4096
	return func(contents []byte) {
		start := usedByte(random, contents) / block * block
		clear(contents[start:min(start+block, len(contents))])
	}
}

// checkUndamaged checks that a member reports damage only if its disk was damaged.
func (r *run) checkUndamaged(status raftfsm.Status) {
	if status.Damage != nil && !r.damaging.Load() && r.ctx.Err() == nil {
		r.violation("%s reports damage that no fault has caused: %v", status.NodeID, status.Damage)
	}
}
