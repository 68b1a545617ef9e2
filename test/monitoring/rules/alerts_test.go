package rules

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/common/promslog"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
)

// examples holds the examples of all alerts.
var examples = slices.Concat(healthExamples, taskExamples, outboxExamples, resourceExamples, backupExamples)

// TestAlerts checks that each alert fires at the expected time, alone and with the expected summary, and that series just below its
// threshold fire no alert.
func TestAlerts(t *testing.T) {
	for _, e := range examples {
		e = e.complete()
		t.Run(e.alert, func(t *testing.T) {
			evaluate(t, e.fires, e.every, e.length, e.onTime(t))
			for i, series := range e.quiet {
				evaluate(t, series, e.every, e.length, quiet(t, fmt.Sprintf("quiet series %d", i+1)))
			}
		})
	}
}

// TestSlowAPIUnderOperator checks the summary when the Prometheus Operator's service label has displaced Rowlock's.
func TestSlowAPIUnderOperator(t *testing.T) {
	e := examples[slices.IndexFunc(examples, func(e example) bool { return e.alert == "RowlockSlowAPI" })].complete()
	evaluate(t, strings.ReplaceAll(e.fires, "service=", `service="rowlock-members", exported_service=`), e.every, e.length, e.onTime(t))
}

// onTime checks that the alert fires when it should.
func (e example) onTime(t *testing.T) func(time.Duration, firing) {
	return func(at time.Duration, f firing) {
		own := f[e.alert]
		delete(f, e.alert)
		quiet(t, "series that make "+e.alert+" fire")(at, f)
		if fires := len(own) > 0; fires != (at >= e.after) {
			t.Fatalf("after %s it fires: %t; want it to from %s on", at, fires, e.after)
		}
		if at != e.after {
			return
		}
		if len(own) != 1 || own[0].Annotations.Get("summary") != e.says {
			t.Errorf("it says %+v, want %q", own, e.says)
		}
	}
}

// quiet checks that nothing fires.
func quiet(t *testing.T, what string) func(time.Duration, firing) {
	return func(at time.Duration, f firing) {
		for _, name := range slices.Sorted(maps.Keys(f)) {
			t.Fatalf("%s: after %s %s fires: %s", what, at, name, f[name][0].Annotations.Get("summary"))
		}
	}
}

// TestOnlyRowlockMetrics checks that no rule can match another program's series in a shared Prometheus.
func TestOnlyRowlockMetrics(t *testing.T) {
	p := parser.NewParser(parser.Options{})
	file, errs := rulefmt.ParseFile(rulesFile, false, model.UTF8Validation, p, promslog.NewNopLogger())
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			expr, err := p.ParseExpr(r.Expr)
			if err != nil {
				t.Fatal(err)
			}
			for _, matchers := range parser.ExtractSelectors(expr) {
				if !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool {
					return m.String() == `job="rowlock"` || m.Name == model.MetricNameLabel && strings.Contains(m.Value, "rowlock_")
				}) {
					t.Errorf(`%s%s: %v needs job="rowlock"`, r.Alert, r.Record, matchers)
				}
			}
		}
	}
}

// TestEveryAlertHasExample checks that every alert has an example, a severity and a runbook page.
func TestEveryAlertHasExample(t *testing.T) {
	text, err := os.ReadFile(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	file, errs := rulefmt.Parse(text, false, model.UTF8Validation, parser.NewParser(parser.Options{}), promslog.NewNopLogger())
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	var there []string
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			if r.Alert == "" {
				continue
			}
			there = append(there, r.Alert)
			if s := r.Labels["severity"]; s != "critical" && s != "warning" || r.Annotations["runbook_url"] == "" {
				t.Errorf("%s: severity %q, runbook_url %q", r.Alert, s, r.Annotations["runbook_url"])
			}
		}
	}
	var have []string
	for _, e := range examples {
		have = append(have, e.alert)
	}
	slices.Sort(there)
	slices.Sort(have)
	if !slices.Equal(there, have) {
		t.Errorf("the file has the alerts %q, the examples are of %q", there, have)
	}
}

// TestRareQuotaRefusals checks that a limit other than the rate fires its alert even if it refuses only one request every few minutes.
func TestRareQuotaRefusals(t *testing.T) {
	e := example{
		alert: "RowlockQuotaRefusing", after: 7 * time.Minute, says: "Quota billing.* refuses work at its limit on queues",
		fires: `rowlock_quota_refusals_total{instance="n1", quota="billing.*", limit="queues"} 0x3 1x15 2x15 3x15 4x15`,
	}.complete()
	evaluate(t, e.fires, e.every, e.length, e.onTime(t))
}

// TestArchiveFlagDiffers checks the second flag that RowlockBackupFlagsDiffer compares.
func TestArchiveFlagDiffers(t *testing.T) {
	e := example{
		alert: "RowlockBackupFlagsDiffer", after: time.Hour, says: "Member n2 lacks --archive-to, which other members have",
		fires: `
			rowlock_backup_configured{instance="n1"} 1x150
			rowlock_backup_configured{instance="n2"} 1x150
			rowlock_archive_configured{instance="n1"} 1x150
			rowlock_archive_configured{instance="n2"} 0x150`,
		length: 70 * time.Minute,
	}.complete()
	evaluate(t, e.fires, e.every, e.length, e.onTime(t))
}
