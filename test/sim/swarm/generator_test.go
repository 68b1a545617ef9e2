package swarm

import (
	"math/rand/v2"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestEveryTaskOptionAndQueueSettingIsGenerated(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	known := relatives{parent: "1", batch: "2", addedBy: &pb.BatchMember{TaskId: "3", Token: 4}}
	counts := map[string]int{}
	for range 300 {
		for _, task := range append(g.graph(), g.task(known)) {
			countFields(counts, taskOption, task.ProtoReflect())
		}
		countFields(counts, queueSetting, g.storageSettings(secondQueue).ProtoReflect())
		countFields(counts, queueSetting, g.dispatchSettings().ProtoReflect())
	}
	for _, name := range allFields() {
		if counts[name] == 0 {
			t.Errorf("%s is never generated: add it to generator.go", name)
		}
		delete(counts, name)
	}
	if len(counts) > 0 {
		t.Errorf("allFields lacks %v", counts)
	}
}
