//go:build system

package runbook

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// issueCredentials runs the guides' commands that create the CA, the members' certificate, the bootstrap token and the backup keys. It
// adds no file of its own, because a page could then rely on one that its readers don't have.
func (d *deployment) issueCredentials() {
	ctx, cancel := context.WithTimeout(d.t.Context(), waitTimeout)
	defer cancel()
	runBash(ctx, d.t, d.dir, "set -e\n"+guideBlocks(d.t, "servers", "Form a cluster", 3)[0]+guideCommand(d.t, "backup", "rowlock backup keygen "))
	// The admin's token needs a running cluster, so awaitSettled creates it.
	d.credentials = append(fileVariables(d.t, d.dir), "CREATE_ADMIN="+guideCommand(d.t, "tokens", "rowlock token create ada "))
}

// guideCommand returns the first line of a guide that has the given prefix.
func guideCommand(t *testing.T, guide, prefix string) string {
	t.Helper()
	for line := range strings.Lines(read(t, filepath.Join("..", "..", "..", "docs", "guides", guide+".md"))) {
		if strings.HasPrefix(line, prefix) {
			return line
		}
	}
	t.Fatalf("guide %s has no command %q", guide, prefix)
	return ""
}

var exportLine = regexp.MustCompile(`(?m)^\$ export (.*)$`)

// fileVariables returns the variables of the runbook's README that name files, with their paths resolved in dir.
func fileVariables(t *testing.T, dir string) (variables []string) {
	t.Helper()
	for _, line := range exportLine.FindAllStringSubmatch(read(t, filepath.Join("..", "..", "..", "docs", "runbook", "README.md")), -1) {
		for variable := range strings.FieldsSeq(line[1]) {
			if name, path, _ := strings.Cut(variable, "="); name != "ROWLOCK_ADDR" {
				variables = append(variables, name+"="+filepath.Join(dir, path))
			}
		}
	}
	return variables
}
