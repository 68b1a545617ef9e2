package rpctest

import (
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/rowlock/rowlock/task"
)

// Series returns the values of a member's metrics, by name and labels. For a histogram, the value
// is its count.
func Series(t testing.TB, from prometheus.Gatherer) map[string]float64 {
	t.Helper()
	families, err := from.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			switch f.GetType() {
			case dto.MetricType_GAUGE:
				out[name] = m.GetGauge().GetValue()
			case dto.MetricType_COUNTER:
				out[name] = m.GetCounter().GetValue()
			case dto.MetricType_HISTOGRAM:
				out[name] = float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return out
}

// Metric returns the sum of a metric's series.
func (m *Member) Metric(name string) float64 {
	m.T.Helper()
	families, err := m.Registry.Gather()
	m.Check(err)
	sum := 0.0
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
		for _, s := range f.GetMetric() {
			sum += s.GetCounter().GetValue() + s.GetGauge().GetValue() + float64(s.GetHistogram().GetSampleCount())
		}
	}
	return sum
}

// LateWakeups returns the number of late wake-ups that the dispatcher's sweep found.
func (m *Member) LateWakeups() float64 { return m.Metric("rowlock_dispatch_late_wakeups_total") }

// StoredRequestIDs returns the number of request IDs in the state machine.
func (m *Member) StoredRequestIDs() uint64 {
	var all []task.Usage
	m.Node.Inspect(func(state task.View) { all = state.Usage() })
	return all[slices.IndexFunc(all, func(u task.Usage) bool { return u.Name == "request_ids" })].Used
}
