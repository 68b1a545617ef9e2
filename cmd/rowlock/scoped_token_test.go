package main

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestCommandsWithScopedTokens runs a team's everyday commands on a cluster that it shares with another team.
func TestCommandsWithScopedTokens(t *testing.T) {
	enterCredentialsDir(t)
	server := started(t, "dev", "--credentials-dir", ".")
	as := func(token, command string, want int) string {
		t.Helper()
		code, stdout, stderr := run(t, server.API, append(strings.Fields(command), "--tls-ca", "ca.crt", "--token-file", token)...)
		if code != want {
			t.Fatalf("%s as %s: exit code %d, want %d: %s", command, token, code, want, stderr)
		}
		return strings.TrimSpace(stdout)
	}
	for _, role := range []string{"viewer", "worker", "operator"} {
		as("token", "token create "+role+" --queues mail.* --role "+role+" --out "+role, cli.ExitDone)
	}
	as("token", "enqueue billing.in", cli.ExitDone)
	id := as("operator", `enqueue mail.out --max-attempts 1 --payload "confidential"`, cli.ExitDone)
	as("operator", `schedule put yearly mail.out --cron @yearly --payload "confidential"`, cli.ExitDone)
	as("worker", "worker --queues mail.out --until-empty --exec cat>&2;false", cli.ExitDone)

	for _, command := range []string{
		"task list -o json", "dlq list", "dlq groups", "top --once", "task get " + id, "schedule get yearly", "schedule list",
	} {
		out := as("viewer", command, cli.ExitDone)
		if !strings.Contains(out, "mail.out") || strings.Contains(out, "billing") || strings.Contains(out, "confidential") {
			t.Errorf("%s as a viewer:\n%s", command, out)
		}
	}
	for _, command := range []string{"task export", "dlq export", "schedule export"} {
		if out := as("viewer", command, cli.ExitRefused); out != "" {
			t.Errorf("%s as a viewer:\n%s", command, out)
		}
		if out := as("operator", command, cli.ExitDone); !strings.Contains(out, "confidential") || strings.Contains(out, "billing") {
			t.Errorf("%s as an operator:\n%s", command, out)
		}
	}
	for token, hidden := range map[string]bool{"viewer": true, "token": false} {
		_, stdout, stderr := run(t, server.API, "workers", "list", "--tls-ca", "ca.crt", "--token-file", token)
		if out := stdout + stderr; strings.Contains(out, "other queues are hidden") != hidden || hidden && strings.Contains(out, "start one") {
			t.Errorf("workers list as %s:\n%s", token, out)
		}
	}
	write(t, "schedules.json", strings.Replace(as("operator", "schedule export", cli.ExitDone), `"yearly"`, `"unused"`, 1))
	as("operator", "schedule apply -f schedules.json", cli.ExitDone)
}

// TestApplyWithoutTheAdminRole checks that an operator's plan is honest about the alerts and quotas that it cannot prune.
func TestApplyWithoutTheAdminRole(t *testing.T) {
	enterCredentialsDir(t)
	server := started(t, "dev", "--credentials-dir", ".")
	defer server.stop()
	as := func(token, command string) (code int, stdout, stderr string) {
		return run(t, server.API, append(strings.Fields(command), "--tls-ca", "ca.crt", "--token-file", token)...)
	}
	as("token", "token create ci --role operator --out operator")
	write(t, "shop.yaml", "owner: shop\nqueues: [{name: mail, max_running: 1}]\nquotas: [{pattern: mail, memory_bytes: 256MiB}]\n")
	if code, _, stderr := as("token", "apply -f shop.yaml"); code != cli.ExitDone {
		t.Fatalf("exit code %d: %s", code, stderr)
	}

	write(t, "shop.yaml", "owner: shop\nqueues: [{name: mail, max_running: 2}]\n")
	if _, _, stderr := as("operator", "apply -f shop.yaml --dry-run"); !strings.Contains(stderr, "alerts were not checked") {
		t.Errorf("the dry run does not mention the alerts: %s", stderr)
	}
	if code, _, stderr := as("operator", "apply -f shop.yaml --prune --yes"); code != cli.ExitRefused {
		t.Errorf("pruning a quota: exit code %d: %s", code, stderr)
	}
	if _, stdout, _ := as("token", "export shop"); !strings.Contains(stdout, `"max_running": 1`) {
		t.Errorf("the refused apply has changed the queue:\n%s", stdout)
	}

	// Without the quota, only an alert could remain, which the operator cannot know.
	as("token", "quota delete mail --yes")
	if code, _, stderr := as("operator", "apply -f shop.yaml --prune --yes"); code != cli.ExitRefused || !strings.Contains(stderr, "admin role") {
		t.Errorf("pruning without seeing the alerts: exit code %d: %s", code, stderr)
	}
	if code, _, stderr := as("operator", "apply -f shop.yaml"); code != cli.ExitDone {
		t.Errorf("applying without pruning: exit code %d: %s", code, stderr)
	}
}

// TestWatchOutlivesItsToken checks that a watch continues while its token file contains a valid token, and no longer.
func TestWatchOutlivesItsToken(t *testing.T) {
	enterCredentialsDir(t)
	server := started(t, "dev", "--credentials-dir", ".")
	defer server.stop()
	connect := " --addr " + server.API + " --tls-ca ca.crt --token-file "
	admin := func(command string) string { return succeed(t, strings.Fields(command+connect+"token")...) }
	write(t, "watcher", admin("token create first --role viewer --queues first"))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stdout, err := os.Create("events")
	if err != nil {
		t.Fatal(err)
	}
	defer stdout.Close()
	reported := func(queue string) bool {
		events, _ := os.ReadFile("events")
		return strings.Contains(string(events), queue)
	}
	exit := make(chan int, 1)
	go func() {
		exit <- Main(ctx, strings.Fields("task watch"+connect+"watcher"), strings.NewReader(""), stdout, io.Discard, nil)
	}()
	awaitEvent := func(queue string) {
		t.Helper()
		for !reported(queue) {
			admin("enqueue " + queue)
			select {
			case code := <-exit:
				t.Fatalf("the watch exited with code %d before an event of queue %s", code, queue)
			case <-time.After(50 * time.Millisecond):
			}
		}
	}
	awaitEvent("first")
	write(t, "watcher", admin("token create second --role viewer --queues second"))
	admin("token revoke first --yes")
	awaitEvent("second")
	admin("token revoke second --yes")
	if code := <-exit; code != cli.ExitRefused {
		t.Errorf("exit code %d after the revocation, want %d", code, cli.ExitRefused)
	}
}
