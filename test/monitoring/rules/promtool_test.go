package rules

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
)

// chartManifest has the rules as the chart renders them for the namespace rowlock.
const chartManifest = "../../../deploy/k8s/monitoring/monitoring.yaml"

// TestAlertsKeepNamespace runs every example with promtool. Each alert must have the label by which Alertmanager routes it.
func TestAlertsKeepNamespace(t *testing.T) {
	t.Parallel()
	for _, e := range examples {
		e = e.complete()
		t.Run(e.alert, func(t *testing.T) {
			t.Parallel()
			promtool(t, e.fires, e.every, e.length, e.alert)
			for _, series := range e.quiet {
				promtool(t, series, e.every, e.length)
			}
		})
	}
}

// promtool checks that, of all the chart's rules, exactly the wanted alerts fire at any time. A wanted alert is a name, which may be
// followed by the values of its labels schedule and queue, such as "RowlockScheduleUnhealthy/_other/pay".
func promtool(t *testing.T, series string, every, length time.Duration, want ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("it needs promtool: make rules-test")
	}
	manifest, err := os.ReadFile(chartManifest)
	if err != nil {
		t.Fatal(err)
	}
	_, rule, _ := strings.Cut(string(manifest), "kind: PrometheusRule")
	_, spec, _ := strings.Cut(rule, "\nspec:\n")
	test, err := json.Marshal(object{"rule_files": []string{"rules.yaml"}, "evaluation_interval": model.Duration(every), "tests": []object{{
		"interval": model.Duration(every), "input_series": inputSeries(series), "promql_expr_test": []object{firedAlerts(length, want)},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string][]byte{"rules.yaml": []byte(spec), "test.json": test} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "promtool", "test", "rules", "test.json")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

type object = map[string]any

// firedAlerts returns promtool's test for the alerts that have fired by the given time.
func firedAlerts(length time.Duration, want []string) object {
	by, samples := "", []object{}
	for _, alert := range want {
		labels := model.LabelSet{"namespace": "rowlock"}
		for i, value := range strings.Split(alert, "/") {
			if value != "" {
				labels[[]model.LabelName{"alertname", "schedule", "queue"}[i]] = model.LabelValue(value)
			}
		}
		if strings.Contains(alert, "/") {
			by = ", schedule, queue"
		}
		samples = append(samples, object{"labels": labels.String(), "value": 1})
	}
	at := model.Duration(length)
	return object{
		"expr":      "group by (namespace, alertname" + by + `) (last_over_time(ALERTS{alertstate="firing"}[` + at.String() + "]))",
		"eval_time": at, "exp_samples": samples,
	}
}

var timestamp = regexp.MustCompile(`\b1[78]\d{8}`)

// inputSeries converts series to promtool's input. Those without a namespace get the namespace rowlock.
func inputSeries(text string) (input []object) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		series, values, _ := strings.Cut(strings.TrimSpace(line), "} ")
		if strings.Contains(series, "timestamp_seconds") { // promtool's clock starts at zero
			values = timestamp.ReplaceAllStringFunc(values, func(digits string) string {
				seconds, _ := strconv.Atoi(digits)
				return strconv.Itoa(seconds - start)
			})
		}
		if !strings.Contains(series, `namespace="`) {
			series += `, namespace="rowlock"`
		}
		input = append(input, object{"series": series + "}", "values": values})
	}
	return input
}
