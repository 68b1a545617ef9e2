package task

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestExportCursor checks which values of --cursor are accepted.
func TestExportCursor(t *testing.T) {
	states := []rowlockv1.Task_State{rowlockv1.Task_pending, rowlockv1.Task_completed}
	for cursor, ok := range map[string]bool{
		"live:17:abc": true, "finished:1:a:b": true, "live:5:": true,
		"live:abc": false, "finished:0:x": false, "live:-1:x": false, "other:1:x": false, "": false, "live:x:y": false,
	} {
		e := &export{from: cursor}
		e.setStates(states)
		if err := e.parseCursor(); (err == nil) != ok {
			t.Errorf("%q: got %v, want valid = %t", cursor, err, ok)
		}
	}
}
