package rules

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
)

// chartManifest has the rules as the chart renders them for the namespace rowlock.
const chartManifest = "../../deploy/k8s/monitoring/monitoring.yaml"

// TestAlertsKeepNamespace fires every alert of the chart with promtool, and checks that it has the label by which Alertmanager routes it.
func TestAlertsKeepNamespace(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("it needs promtool: make rules-test")
	}
	manifest, err := os.ReadFile(chartManifest)
	if err != nil {
		t.Fatal(err)
	}
	_, rule, _ := strings.Cut(string(manifest), "kind: PrometheusRule")
	_, spec, _ := strings.Cut(rule, "\nspec:\n")
	dir := t.TempDir()
	files := map[string][]byte{"rules.yaml": []byte(spec)}
	args := []string{"test", "rules"}
	for _, e := range examples {
		args = append(args, e.alert+".json")
		if files[e.alert+".json"], err = json.Marshal(e.complete().promtoolTest()); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	promtool := exec.CommandContext(t.Context(), "promtool", args...)
	promtool.Dir = dir
	if out, err := promtool.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

var timestamp = regexp.MustCompile(`\b1[78]\d{8}`)

// promtoolTest returns a test file in which the example's series are in the namespace rowlock.
func (e example) promtoolTest() any {
	type object = map[string]any
	var input []object
	for line := range strings.Lines(strings.TrimSpace(e.fires)) {
		series, values, _ := strings.Cut(strings.TrimSpace(line), "} ")
		if strings.Contains(series, "timestamp_seconds") { // promtool's clock starts at zero
			values = timestamp.ReplaceAllStringFunc(values, func(digits string) string {
				seconds, _ := strconv.Atoi(digits)
				return strconv.Itoa(seconds - start)
			})
		}
		input = append(input, object{"series": series + `, namespace="rowlock"}`, "values": values})
	}
	every := model.Duration(e.every)
	return object{"rule_files": []string{"rules.yaml"}, "evaluation_interval": every, "tests": []object{{
		"interval": every, "input_series": input, "promql_expr_test": []object{{
			"expr":      fmt.Sprintf(`count by (namespace) (ALERTS{alertname=%q, alertstate="firing"})`, e.alert),
			"eval_time": model.Duration(e.length), "exp_samples": []object{{"labels": `{namespace="rowlock"}`, "value": 1}},
		}},
	}}}
}
