//go:build system

package main

import "testing"

func TestCombinedRowsJudgeTheMedian(t *testing.T) {
	for want, row := range map[string]combinedRow{
		"| a | 250 | 2.00 | 125.0 | 100 |\n":           {name: "a", target: 100, each: 250, combined: []float64{9, 1, 2}},
		"| b | 250 | 2.51 | 99.6 | 100 **missed** |\n": {name: "b", target: 100, each: 250, combined: []float64{2.51}},
		"| c |  | 3.00 |  |  |\n":                      {name: "c", combined: []float64{3}},
	} {
		if got := row.line(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBulkServiceNoticesLostAndRepeatedNumbers(t *testing.T) {
	service := startBulkService()
	defer service.server.Close()
	t.Setenv("BENCH_SERVICE", service.server.URL)
	for _, call := range []struct {
		numbers []int
		isExact bool
	}{{[]int{0, 2}, false}, {[]int{1}, true}, {[]int{1}, false}} {
		if err := sendNumbers(t.Context(), call.numbers); err != nil {
			t.Fatal(err)
		}
		if err := service.check(3); (err == nil) != call.isExact {
			t.Errorf("after %v, got %v", call.numbers, err)
		}
	}
}
