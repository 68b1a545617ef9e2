package task_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestEnqueueDigestIsRecorded(t *testing.T) {
	d, random := newWithQuotas(t), rand.New(rand.NewPCG(8, 4))
	d.do(&task.RaiseFeatureLevel{Level: task.LevelEnqueueDigest})
	for i := range 40 {
		enqueue := &task.Enqueue{Digest: random.Uint64() >> random.IntN(65), Owner: strings.Repeat("o", random.IntN(3))}
		if i == 0 {
			enqueue.Digest = 1<<64 - 1
		}
		for range 1 + random.IntN(3) {
			enqueue.Tasks = append(enqueue.Tasks, task.NewTask{Queue: "q"})
		}
		request := &task.Request{ID: strings.Repeat("r", i+1), Command: enqueue}
		d.do(request)
		d.reload()
		if got := d.view().RecordedItems(request); len(got) != len(enqueue.Tasks) || got[0].Other != enqueue.Digest {
			t.Fatalf("got %+v, want %d items and the digest %d", got, len(enqueue.Tasks), enqueue.Digest)
		}
	}
}
