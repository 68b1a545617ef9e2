package task

import "testing"

func TestEveryKindHasAConsistentRow(t *testing.T) {
	var rewinders, steps [rewindDone]int
	for i, k := range recordKinds {
		kind, r := Kind(i), k.rewind
		savedElsewhere := kind == liveTasks || kind == KindMeta || kind == KindAudit
		switch {
		case k.load == nil && kind != liveTasks, k.encode == nil && !savedElsewhere:
			t.Errorf("kind %d cannot be loaded or saved: add its row to recordKinds", kind)
		case kind >= KindHold && (k.hash == nil && k.hashes == nil || k.footprint == nil && kind != KindLostSession || len(k.checks) == 0):
			t.Errorf("kind %d needs a hash, a footprint and checks", kind) // some earlier kinds share those of another kind, or have none
		case k.hash != nil && k.hashes != nil:
			t.Errorf("kind %d has both hash and hashes", kind)
		case k.hashes != nil && len(k.checks) == 0:
			t.Errorf("kind %d has no check of its cached hashes", kind)
		case k.expire != nil && k.next == nil:
			t.Errorf("kind %d expires, but no Tick is due for it", kind)
		case k.expire != nil && r.phase == notRewinding:
			t.Errorf("kind %d expires, but a rewind does not correct its times", kind)
		case (r.listKeys != nil) != (r.correctRecord != nil), b2i(r.step != nil)+b2i(r.listKeys != nil) != b2i(r.phase != notRewinding):
			t.Errorf("kind %d needs a phase with either step, or keys and record", kind)
		}
		rewinders[r.phase]++
		steps[r.phase] += b2i(r.step != nil)
	}
	for phase := notRewinding + 1; phase < rewindDone; phase++ {
		if rewinders[phase] == 0 || steps[phase] > 0 && rewinders[phase] > 1 {
			t.Errorf("phase %d has %d kinds, of which %d have a step", phase, rewinders[phase], steps[phase])
		}
	}
}
