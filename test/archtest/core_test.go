package archtest

import (
	"path/filepath"
	"testing"
)

// TestEveryRuleOfTheCoreCanFail uses a state machine in testdata that violates each rule. It also has
// allowed uses of queries and fields, which must not be reported.
func TestEveryRuleOfTheCoreCanFail(t *testing.T) {
	found, err := Core(load(t, filepath.Join("testdata", "core")), map[string][]string{
		"hold": {"holdTable", "renamed"},
	})
	if err != nil {
		t.Fatal(err)
	}
	expectViolations(t, found, []string{
		"Machine.Apply > Machine.begin > View.Direct",
		"Machine.Apply > command.apply > enqueue.apply > View.ThroughInterface",
		"Machine.Apply > expire > View.ThroughTable",
		"Machine.Apply > Machine.begin > pageSize",
		"Loader.Load > helperOfQuery",
		"Loader.Load > recount",
		"alarm.Before > View.ThroughConstraint",
		"View.Misplaced belongs in a file that ends in _view.go",
		"holdTable.count is private to the files hold*.go",
		"subject hold has no type renamed",
	})
}
