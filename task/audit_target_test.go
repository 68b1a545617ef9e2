package task_test

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestAuditTargetRoundTrip(t *testing.T) {
	for seed := range uint64(64) {
		r := rand.New(rand.NewPCG(seed, 0))
		ids, named := []task.ID{math.MaxUint64}, map[task.ID]bool{math.MaxUint64: true}
		for range 999 {
			id := task.ID(r.Uint64() >> seed)
			ids, named[id] = append(ids, id), true
		}
		target := task.AuditTarget("task A, and 999 more", ids)
		if text := task.AuditTargetText(target); text != "task A, and 999 more" || len(target) > 12<<10 {
			t.Fatalf("seed %d: text %q, %d bytes", seed, text, len(target))
		}
		cut := target[:r.IntN(len(target))]
		for _, near := range ids[:50] {
			for _, id := range []task.ID{near - 1, near, near + 1} {
				if task.AuditTargetHas(target, id) != named[id] || !named[id] && task.AuditTargetHas(cut, id) {
					t.Fatalf("seed %d: wrong result for %s, which is named: %v", seed, id, named[id])
				}
			}
		}
	}
}

func TestAuditTargetLimitDependsOnLevel(t *testing.T) {
	for level, want := range map[uint32]int{task.LevelAudit: 256, task.LevelAuditTargets: 16 << 10} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: level})
		d.do(&task.Audited{Note: task.AuditNote{Target: strings.Repeat("x", 20<<10)}})
		d.reload()
		if got := len(d.machine().Audit(0, 1)[0].Target); got != want {
			t.Errorf("level %d keeps %d bytes, want %d", level, got, want)
		}
	}
}
