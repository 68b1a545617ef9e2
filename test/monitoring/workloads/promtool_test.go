//go:build system

package workloads

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const rulesFile = "../../../deploy/prometheus/rowlock.rules.yaml"

// ofTheHost matches the metrics that describe the machine on which the test runs, and the server's lack of backups.
var ofTheHost = regexp.MustCompile(`^(go_|process_|rowlock_disk_|rowlock_memory_bytes|rowlock_backup_configured)`)

// scrapes holds a value for each series and minute, in promtool's notation.
type scrapes map[string][]string

// add scrapes a member, as Prometheus does with scrape.yaml.
func (s scrapes) add(t *testing.T, minute int, client *http.Client, url string) {
	resp, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("scrape: %s, %v", resp.Status, err)
	}
	for line := range strings.Lines("up 1\n" + string(body)) {
		if line[0] == '#' || ofTheHost.MatchString(line) {
			continue
		}
		space := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		if err != nil {
			t.Fatal(err)
		}
		series := line[:space]
		if s[series] == nil {
			s[series] = slices.Repeat([]string{"stale"}, *minutes+1)
		}
		s[series][minute] = strconv.FormatFloat(value, 'f', -1, 64)
	}
}

type object = map[string]any

// input returns the series of the metrics that the rules mention.
func (s scrapes) input(rules string) (input []object) {
	for series, values := range s {
		if name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{"); strings.Contains(rules, name) {
			input = append(input, object{"series": name + `{job="rowlock",instance="n0",` + labels + "}", "values": strings.Join(values, " ")})
		}
	}
	return input
}

// checkRules checks that the alert of each broken workload fires without interruption, and that no alert fires for anything else.
func checkRules(t *testing.T, series scrapes) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("it needs promtool: make rules-test")
	}
	var checks []object
	expect := func(query string, samples ...object) {
		checks = append(checks, object{"expr": query, "eval_time": fmt.Sprint(*minutes, "m"), "exp_samples": samples})
	}
	broken := map[string][]string{} // by the label that names them
	for _, w := range workloads {
		if w.alert != "" {
			label := w.subject()
			broken[label] = append(broken[label], w.queue)
			left := *minutes - w.from
			for _, alert := range append([]string{w.alert}, w.also...) {
				expect(fmt.Sprintf(`sum(count_over_time(ALERTS{alertstate="firing", alertname=%q, %s=%q}[%dm30s]))`, alert, label, w.queue, left),
					object{"labels": "{}", "value": left + 1})
			}
		}
	}
	others := `alertstate="firing"`
	for label, names := range broken {
		others += fmt.Sprintf(", %s!~%q", label, strings.Join(names, "|"))
	}
	expect(fmt.Sprintf(`count_over_time(ALERTS{%s}[1d] offset %dm)`, others, *minutes-restartAt))
	expect(fmt.Sprintf(`count_over_time(ALERTS{%s, alertname!="RowlockHighErrorRate"}[1d])`, others)) // requests fail during the restart

	rules, err := os.ReadFile(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	test, err := json.Marshal(object{"rule_files": []string{"rules.yaml"}, "evaluation_interval": "1m", "tests": []object{{
		"interval": "1m", "input_series": series.input(string(rules)), "promql_expr_test": checks,
	}}})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "promtool", "test", "rules", "test.json")
	cmd.Dir = t.TempDir()
	for name, text := range map[string][]byte{"rules.yaml": rules, "test.json": test} {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
