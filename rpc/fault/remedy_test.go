package fault

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestSizeErrorsNameARemedy checks the size limit messages in the API's source that are not built by OverLimit.
func TestSizeErrorsNameARemedy(t *testing.T) {
	message := regexp.MustCompile(`"[^"\n]*(?:may (?:have|take) at most|\(limit) %[^"\n]*"`)
	remedy := regexp.MustCompile(`(?:at most|\(limit) %[^:]*: \S`)
	root, found := os.DirFS(".."), 0
	err := fs.WalkDir(root, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(root, path)
		for _, text := range message.FindAll(source, -1) {
			if found++; !remedy.Match(text) {
				t.Errorf("rpc/%s: %s names no remedy; use OverLimit", path, text)
			}
		}
		return err
	})
	if err != nil || found == 0 {
		t.Fatalf("found %d messages: %v", found, err)
	}
}

func TestOverlapErrorsOfferARetry(t *testing.T) {
	for _, group := range []task.GroupKind{task.NoGroup, task.WorkflowGroup, task.BatchGroup} {
		err := &Schedule{Name: "s", Code: task.ScheduleOverlap, ID: 1, Group: group}
		for _, want := range []string{"rowlock task retry", "rowlock schedule get"} {
			if got := err.Error(); !strings.Contains(got, want) {
				t.Errorf("got %q, want it to name %q", got, want)
			}
		}
	}
}
