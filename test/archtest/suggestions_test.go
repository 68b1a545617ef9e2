package archtest

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

var (
	// scriptCommand matches a command in Python or TypeScript, up to the end of its text.
	scriptCommand = regexp.MustCompile("\\browlock [a-z]+(?: (?:\\$?\\{[^}]*\\}|'[^']*'|[^ '\"`<]+))*")
	scriptValue   = regexp.MustCompile(`%[sr]|\{[\w.]+[^}]*\}`)
	scriptQuoted  = regexp.MustCompile(`^\{(shlex\.quote|shellWord)\(|\? "\w+" : "\w+"\}$`)
)

func unquotedInScript(text string) (values []string) {
	for _, command := range scriptCommand.FindAllString(text, -1) {
		for _, value := range scriptValue.FindAllString(command, -1) {
			if !scriptQuoted.MatchString(value) {
				values = append(values, value)
			}
		}
	}
	return values
}

// TestSuggestionsInOtherLanguages is Suggestions for the SDKs and the dashboard.
func TestSuggestionsInOtherLanguages(t *testing.T) {
	for _, planted := range []string{
		`f"use: rowlock task retry {shlex.quote(task)} --only-step {name}"`,
		`"run 'rowlock queue set %s'"`,
		"`rowlock queue keys ${name}`",
		"<code>rowlock queue keys {name}</code>",
	} {
		if got := unquotedInScript(planted); len(got) != 1 {
			t.Errorf("%s: found %q, want one value", planted, got)
		}
	}

	root := os.DirFS("../..")
	for _, dir := range []string{"sdk/python/rowlock", "sdk/celery/rowlock_celery", "sdk/typescript/src", "web/src"} {
		err := fs.WalkDir(root, dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || strings.HasSuffix(path, ".pyc") || strings.Contains(path, ".test.") {
				return err
			}
			text, err := fs.ReadFile(root, path)
			for line := range strings.Lines(string(text)) {
				for _, value := range unquotedInScript(line) {
					t.Errorf("%s: a suggested command has %s without shlex.quote or shellWord", path, value)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
