//go:build system

package main

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

func TestMeasuresOfExecutions(t *testing.T) {
	all := executions{
		{sent: 9, start: 10.5, end: 14, worker: 1},
		{sent: 9, start: 10, end: 11, worker: 1},
		{sent: 9, start: 10.25, end: 12, worker: 2},
		{sent: 9, start: 11, end: 12, worker: 1},
	}
	for name, c := range map[string]struct{ got, want float64 }{
		"span":               {all.span(), 4},
		"turnaround":         {all.turnaround(), 5},
		"on one worker":      {all.mostOnOneWorker(), 2},
		"starts in a second": {all.mostStartsInASecond(), 3},
		"ideal span":         {idealSpan([]int{1000, 3000, 1000, 2000}, 2), 4},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
	if got, want := all.bySlot(), []executions{{all[1], all[3]}, {all[0]}, {all[2]}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got the slots %v, want %v", got, want)
	}
}

func TestSchedulingTargetAppliesToEverySDK(t *testing.T) {
	w := workload{name: "w", result: "tasks", ideal: unset, target: 6}
	for want, results := range map[string]map[system][]float64{
		"| `w` | tasks | – | 6 | – | – | 8 | 6 |\n":            {goSDK: {9, 5, 6}, bullMQ: {8}},
		"| `w` | tasks | – | 5 | 7 | – | – | 6 **missed** |\n": {goSDK: {5}, pythonSDK: {7}},
		"| `w` | tasks | – | – | – | – | 5 | 6 |\n":            {bullMQ: {5}},
	} {
		if got := w.row(results); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSchedulingSelection(t *testing.T) {
	c := scheduling{only: "rhythm,go,bullmq", rounds: 1}
	rows, columns, err := c.plan()
	if err != nil || len(rows) != 1 || rows[0].name != "rhythm" || !reflect.DeepEqual(columns, []system{goSDK, bullMQ}) {
		t.Errorf("got %d rows, %v, %v", len(rows), columns, err)
	}
	c.only = "java"
	if _, _, err := c.plan(); err == nil {
		t.Error("an unknown word was accepted")
	}
}

func TestMethodDescribesEveryWorkload(t *testing.T) {
	method, err := os.ReadFile("../METHOD.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range workloads {
		if !strings.Contains(string(method), "| `"+w.name+"` |") {
			t.Errorf("METHOD.md lacks %s", w.name)
		}
	}
}
