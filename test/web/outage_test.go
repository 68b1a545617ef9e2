package web

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// startMember runs a server until the test ends or the returned function kills it.
func startMember(t *testing.T, args ...string) (kill func()) {
	t.Helper()
	cmd := exec.Command(binary, append([]string{"server", "--data-dir", t.TempDir(), "--raft-addr", "127.0.0.1:0"}, args...)...)
	must(t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill() // it may have been killed before
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return kill
}

// allHealthy reports whether the JSON output of `cluster members` lists three healthy members.
func allHealthy(members string) bool {
	return strings.Count(strings.ReplaceAll(members, " ", ""), `"healthy":true`) == 3
}

// TestOutages kills the members of a cluster behind nginx one by one. Every page must report each stage.
func TestOutages(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t, 6)
	apis, pages := addrs[:3], addrs[3:]
	var kill [3]func()
	for i, id := range []string{"n1", "n2", "n3"} {
		kill[i] = startMember(t, "--node-id", id, "--api-addr", apis[i], "--http-addr", pages[i], "--bootstrap-expect", "3",
			"--join", strings.Join(apis, ","))
	}
	address := proxy(t, pages[0])
	b := open(t)
	eventually(t, "three healthy members", func() bool {
		out, _ := exec.Command(binary, "cluster", "members", "--addr", apis[0], "-o", "json").Output() // fails until there is a leader
		return allHealthy(string(out))
	})
	call(t, "POST", address+"v1/tasks", "", `{"tasks": [{"queue": "invoices"}]}`, "")
	b.do(t, chromedp.Navigate(address+"#/queues"))
	b.see(t, "invoices")
	b.until(t, "no banner", `!document.querySelector(".banner")`)

	kill[2]()
	b.see(t, "Voter n3 is unreachable. 2 of 3 voters are available.")
	kill[1]()
	b.until(t, "a red banner", `document.querySelector(".banner.bad")`)
	kill[0]()
	b.see(t, "Cannot reach the server: a proxy returned status 502.")
	b.until(t, "the age of the data", `/The data is from .*\d\d:\d\d:\d\d.*, \d.* ago/.test(document.querySelector(".outage").innerText)`)
	b.see(t, "invoices")
	b.inspect(t, "outage")

	ask[chromedp.Void](t, b, `void (location.hash = "#/schedules")`)
	b.see(t, "status 502. This page has no data. Retrying.")
	b.visit(t, "#/cluster") // it shows the members, which the frame has loaded
	b.see(t, "The data is from")
}
