//go:build system

package runbook

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

var shellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")

// guideBlocks returns the shell blocks under a heading of a guide.
func guideBlocks(t *testing.T, guide, title string, want int) []string {
	t.Helper()
	_, section, _ := strings.Cut(read(t, filepath.Join("..", "..", "..", "docs", "guides", guide+".md")), "# "+title+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	blocks := make([]string, 0, want)
	for _, match := range shellBlock.FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != want {
		t.Fatalf("section %q has %d shell blocks, want %d", title, len(blocks), want)
	}
	return blocks
}

// runClusterExample runs commands with free loopback addresses for four servers: ${api[i]}, ${raft[i]} and ${http[i]} for i from 1
// to 4, and $apis, the list of the first three API addresses.
func runClusterExample(t *testing.T, commands string) {
	t.Helper()
	const servers = members + 1
	ports, err := process.Reserve(3 * servers)
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Release()
	api, raft, http := ports.Addrs[:servers], ports.Addrs[servers:2*servers], ports.Addrs[2*servers:]
	setup := fmt.Sprintf("set -e -o pipefail; api=(- %s); raft=(- %s); http=(- %s); apis=%s\n",
		strings.Join(api, " "), strings.Join(raft, " "), strings.Join(http, " "), strings.Join(api[:members], ","))
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()
	dir := t.TempDir()
	out := runBash(ctx, t, dir, prelude+setup+commands, "PAGE_DIR="+dir, "ROWLOCK_TIMEOUT="+waitTimeout.String())
	for _, want := range []string{`(web-)?n1\s`, `n2\s`, `n3\s`, `(web-)?n\d\s+leader`, placeholders["id"] + `$`} {
		if !regexp.MustCompile(`(?m)^` + want).MatchString(out) {
			t.Errorf("no line matches %s:\n%s", want, out)
		}
	}
}

// onLoopback rewrites the commands for three hosts for runClusterExample.
var onLoopback = strings.NewReplacer(
	"n1.example.com,n2.example.com,n3.example.com", "$apis", "$NODE.example.com", "127.0.0.1", "/var/lib/rowlock", "$NODE",
	":7300", "${api[i]}", ":7301", "${raft[i]}", ":7302", "${http[i]}",
)

// TestFormCluster runs the three-host example on loopback. Servers on other addresses refuse to bootstrap without TLS and
// authentication, so the test also checks that the example enables both.
func TestFormCluster(t *testing.T) {
	t.Parallel()
	blocks := guideBlocks(t, "servers", "Form a cluster", 3)
	runClusterExample(t, blocks[0]+`
for i in 1 2 3; do NODE=n$i; `+strings.TrimSpace(onLoopback.Replace(blocks[1]))+` 2>$NODE.log & done
for i in 1 2 3; do await grep -w ready n$i.log || { cat n$i.log; exit 1; }; done
`+onLoopback.Replace(blocks[2])+`
status=$(curl -sS --cacert ca/ca.pem -o /dev/null -w '%{http_code}' "https://${http[1]}/v1/queues")
[ "$status" = 401 ] || { echo "a request without a token returned $status"; exit 1; }
kill $(jobs -p); wait`)
}

// TestLocalCluster runs the single-machine example, which adds and removes a member, and enqueues a task after stopping another.
func TestLocalCluster(t *testing.T) {
	t.Parallel()
	runClusterExample(t, strings.NewReplacer(
		"# lists four members", "| tee members",
		"127.0.0.1:7310,127.0.0.1:7320,127.0.0.1:7330", "$apis",
		"127.0.0.1:73${i}0", "${api[i]}", "127.0.0.1:73${i}1", "${raft[i]}", "127.0.0.1:73${i}2", "${http[i]}",
	).Replace(strings.Join(guideBlocks(t, "servers", "Three servers on one machine", 2), ""))+
		`[ "$(grep -c '^n[1-4] ' members)" = 4 ] || { echo "want four members"; exit 1; }`)
}
