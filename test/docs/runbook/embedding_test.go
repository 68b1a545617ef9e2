//go:build system

package runbook

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

const startFunction = `
trap 'tail *.log' ERR
start() { "$APP" >>welcomed 2>>app.log & app=$!; await curl -s "$LISTEN"; }
`

// restoreAndResume backs up the running application through its socket, and replaces its directory with the backup. Its arguments are the
// guide's commands that connect, restore and resume. The node ID stands for the default, which is the name of this host.
const restoreAndResume = `
curl -fsS "$LISTEN/signup" -d email=ada; echo ada >acknowledged
%s
rowlock doctor --addr "unix:$PWD/jobs/rowlock.sock" -o json >doctor.json || true
grep 'the embedded server has no HTTP port' doctor.json
rowlock check --addr unix:jobs/rowlock.sock
mkdir backups; rowlock backup save --to backups --addr unix:jobs/rowlock.sock
kill $app; wait $app
mv jobs lost
%s --node-id web-n1 --advertise-raft $OLD_RAFT
start
{ %s} | grep resumed
kill $app; wait $app
`

// killUnderLoad kills the application three times while it takes signups. The file acknowledged lists the successful ones.
const killUnderLoad = `
signups() { local n=0; while curl -fs "$LISTEN/signup" -d "email=$1-$((++n))"; do echo "$1-$n" >>acknowledged; done; }
for round in 1 2 3; do
  start
  await curl -fs -u admin:secret "$LISTEN/jobs/v1/queues"
  for caller in a b c d; do signups $round$caller & done
  await grep -x ${round}a-10 acknowledged
  kill -9 $app; wait
done
export ROWLOCK_SESSION_TTL=5s # releases the killed workers' tasks sooner
`

// confirmAll kills the original member, and requires the others to finish every acknowledged signup.
const confirmAll = `
await sh -c 'rowlock cluster members -o json | jq -e "length == 3 and all(.[]; .healthy and .role == \"voter\")"'
rowlock cluster members
kill -9 ${pid[1]}
start
test "$(curl -so /dev/null -w '%{http_code}' "$LISTEN/confirm" -d email=ada)" = 401
while read -r email; do curl -fsS -u admin:secret "$LISTEN/confirm" -d "email=$email"; done <acknowledged
await sh -c 'cut -d" " -f2 welcomed >finished; ! grep -vxFf finished acknowledged'
rowlock enqueue hello
kill $app; wait $app
mv n1 jobs
ROWLOCK_ADDR= "$APP" 2>refused.log &
await grep 'belongs to a cluster with other members' refused.log
`

// TestEmbeddedApplicationGrows kills the example application under load or restores its backup, and then moves it to three members as the
// guide describes.
func TestEmbeddedApplicationGrows(t *testing.T) {
	t.Parallel()
	app, err := process.BuildTool(t.Context(), t.TempDir(), "./examples/go/embedded")
	if err != nil {
		t.Fatal(err)
	}
	const s3Method = "minio-go/v7.(*Client)."
	if strings.Contains(read(t, app), s3Method) || !strings.Contains(read(t, binary), s3Method) {
		t.Error("want the S3 client in the rowlock command, but not in the application")
	}
	credentials, move := guideBlocks(t, "servers", "Form a cluster", 3)[0], guideBlocks(t, "embedding", "Move to a cluster", 2)
	connect, restore := guideBlocks(t, "embedding", "Connect from another process", 1)[0], guideBlocks(t, "embedding", "Restore a backup", 2)
	for name, before := range map[string]string{
		"killed":   killUnderLoad,
		"restored": "start\n" + fmt.Sprintf(restoreAndResume, connect, strings.TrimSpace(restore[0]), restore[1]),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ports, err := process.Reserve(2)
			if err != nil {
				t.Fatal(err)
			}
			defer ports.Release()
			environment := fmt.Sprintf("export APP='%s' ADMIN_PASSWORD=secret ROWLOCK_ADDR= LISTEN=%s OLD_RAFT=%s", app, ports.Addrs[0], ports.Addrs[1])
			runClusterExample(t, environment+startFunction+before+"mv jobs n1\n"+credentials+`
for i in 1 2 3; do NODE=n$i; `+strings.TrimSpace(onLoopback.Replace(move[0]))+` 2>$NODE.log & pid[i]=$!; done
for i in 1 2 3; do await grep -w ready n$i.log; done
`+onLoopback.Replace(move[1])+confirmAll)
		})
	}
}
