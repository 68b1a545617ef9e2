//go:build system

package runbook

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dryRun stands for the same command with --dry-run instead of --yes.
const dryRun = "--dry-run"

// previews maps the start of a destructive command to the start of its preview. The first match applies, and an empty preview means that
// the command destroys nothing. Any other command with --yes needs a dry run.
var previews = []struct{ command, preview string }{
	{`rowlock backup import `, ""},
	{`rowlock backup restore .*--data-dir`, ""}, // refuses a directory that has data
	{`rowlock cluster new-id `, ""},
	{`rowlock dlq retry `, ""},

	{`rm `, "ls "},
	{`rowlock check --repair .*--yes`, "rowlock check --data-dir "},
	{`rowlock cluster (rebuild|set-aside) .*--yes`, "rowlock check --data-dir "},
	{`rowlock cluster recover .*--yes`, "rowlock cluster recover "},
	{`rowlock cluster remove `, "rowlock cluster members"},
	{`rowlock queue (purge|delete) `, "rowlock queue list"},
	{`rowlock queue set .*--retention`, "rowlock task list "},
	{`rowlock schedule backfill `, dryRun},
	{`rowlock schedule delete `, "rowlock schedule get "},
	{`rowlock stuck reset `, "rowlock stuck list "},
	{`rowlock task (cancel|delete) \$`, "rowlock task "},
	{`rowlock task list .*\| rowlock task (cancel|delete) -`, "rowlock task list "},
	{`rowlock token (revoke|rotate .*--overlap 0)`, "rowlock token list"},
	{`rowlock workers evict `, "rowlock workers get "},
	{`.*--yes`, dryRun},
}

// previewOf returns the start of the command that must precede a command, or "" if it needs none.
func previewOf(command string) string {
	if strings.Contains(command, dryRun) {
		return ""
	}
	for _, p := range previews {
		switch {
		case !regexp.MustCompile(`(?s)^` + p.command).MatchString(command):
		case p.preview == dryRun:
			return strings.TrimSuffix(command, " --yes") + " " + dryRun
		default:
			return p.preview
		}
	}
	return ""
}

// unguarded lists the destructive commands of a page that lack a preview or a bystander. The preview must come after the previous
// destructive block, and the bystander's check before the next one.
func unguarded(page *Page) (problems []string) {
	var shown []string
	unchecked := 0 // the line of the block that has no bystander yet
	requireBystander := func() {
		if unchecked != 0 {
			problems = append(problems, fmt.Sprintf("line %d: no <!-- bystander: … --> follows the block", unchecked))
		}
	}
	for _, step := range page.Steps {
		destroys := false
		for _, c := range step.Commands {
			want := previewOf(c.Text)
			if want == "" {
				shown = append(shown, c.Text)
				continue
			}
			destroys = true
			if !slices.ContainsFunc(shown, func(text string) bool { return strings.HasPrefix(text, want) }) {
				problems = append(problems, fmt.Sprintf("line %d: no preview %q precedes %q", c.Line, want, c.Text))
			}
		}
		if destroys {
			requireBystander()
			shown, unchecked = nil, step.Line
		}
		if step.Bystander {
			unchecked = 0
		}
	}
	requireBystander()
	return problems
}

func TestDestructiveCommandsHaveAPreviewAndABystander(t *testing.T) {
	for name, page := range pages(t) {
		for _, problem := range unguarded(page) {
			t.Errorf("%s.md: %s", name, problem)
		}
	}
}

func TestUnguarded(t *testing.T) {
	block := func(command, check string) string {
		return "```console\n$ " + command + "\nok\n```\n<!-- " + check + ": true -->\n"
	}
	preview, purge := block("rowlock dlq purge --queue a --dry-run", "check"), block("rowlock dlq purge --queue a --yes", "bystander")
	for text, want := range map[string]int{
		preview + purge:         0,
		purge:                   1,
		preview + purge + purge: 1,
		preview + block("rowlock dlq purge --all --yes", "bystander"): 1,
		preview + block("rowlock dlq purge --queue a --yes", "check"): 1,
	} {
		page, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := unguarded(page); len(got) != want {
			t.Errorf("got %q, want %d problems in\n%s", got, want, text)
		}
	}
}
