//go:build system

package main

import (
	"io"
	"strings"
	"testing"
)

// repository is a git repository that holds the sample module.
type repository struct {
	t    *testing.T
	root string
}

func newRepository(t *testing.T) repository {
	t.Setenv("GIT_CONFIG_GLOBAL", "/dev/null")
	r := repository{t, t.TempDir()}
	writeFiles(t, r.root, sample)
	r.git("init", "--initial-branch=main")
	r.git("config", "user.name", "Ada")
	r.git("config", "user.email", "ada@example.com")
	r.commit(".gitignore", "*.out\n")
	return r
}

func (r repository) git(args ...string) {
	r.t.Helper()
	if _, err := output(r.root, "git", args...); err != nil {
		r.t.Fatal(err)
	}
}

func (r repository) commit(file, content string) {
	r.t.Helper()
	writeFiles(r.t, r.root, map[string]string{file: content})
	r.git("add", ".")
	r.git("commit", "--message", "Change "+file)
}

func (r repository) wantChanged(want string) {
	r.t.Helper()
	files, err := changedFiles(r.root, defaultBase(r.root))
	if got := strings.Join(files, ", "); err != nil || got != want {
		r.t.Errorf("got the files %q and the error %v, want %q", got, err, want)
	}
}

func TestChangedFiles(t *testing.T) {
	r := newRepository(t)
	r.git("branch", "feature")
	r.commit("only-on-main", "")
	r.git("switch", "feature")
	r.wantChanged("")

	r.commit("committed", "")
	r.wantChanged("committed")

	r.git("branch", "pushed")
	r.git("branch", "--set-upstream-to=pushed")
	r.commit("unpushed", "")
	r.wantChanged("unpushed")

	r.git("mv", "leaf/leaf.go", "leaf/moved.go")
	writeFiles(t, r.root, map[string]string{"go.mod": "module edited\n", "new/naïve name": "", "ignored.out": ""})
	r.wantChanged("go.mod, leaf/leaf.go, leaf/moved.go, new/naïve name, unpushed")
}

func TestUnknownBaseIsAnError(t *testing.T) {
	r := newRepository(t)
	for _, base := range []string{"nowhere", "--all"} {
		if err := run(r.root, base, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "BASE=COMMIT") {
			t.Errorf("%s: got the error %v, want advice to set BASE", base, err)
		}
	}
}

func TestOutput(t *testing.T) {
	r := newRepository(t)
	r.commit("sdk/typescript/src/index.ts", "")
	r.commit("leaf/leaf_test.go", "package leaf\n")

	var commands, explanation strings.Builder
	if err := run(r.root, "", &commands, &explanation); err != nil {
		t.Fatal(err)
	}
	if commands.Len() > 0 || !strings.HasPrefix(explanation.String(), "Nothing has changed since the merge base with main.") {
		t.Errorf("without changes, got the commands %q and the explanation %q", &commands, &explanation)
	}

	explanation.Reset()
	if err := run(r.root, "HEAD~2", &commands, &explanation); err != nil {
		t.Fatal(err)
	}
	const wantCommands = "sdk-lint\nverify\nlint\nfan-out-test\nbehavior-test\nstep-rules-test\tSTEP_RULES_FLAGS=-seeds 3\n" +
		"typescript-test\npython-test\ngo-test\tPACKAGES=./leaf\n"
	if commands.String() != wantCommands {
		t.Errorf("got the commands %q, want %q", &commands, wantCommands)
	}
	const wantExplanation = `Files changed since the merge base with HEAD~2: 2
Because leaf/leaf_test.go changed:
  make verify lint
  the Go tests of leaf
Because sdk/typescript/src/index.ts changed:
  make sdk-lint fan-out-test behavior-test step-rules-test typescript-test python-test
Not run:
  make web-lint web-unit-test demo outbox-test celery-test
  the Go tests of the other 9 packages
  make release-check, which includes the slow tests; CONTRIBUTING.md says which part covers which change
`
	if explanation.String() != wantExplanation {
		t.Errorf("got\n%s\nwant\n%s", &explanation, wantExplanation)
	}
}
