//go:build system

package main

import (
	"os"
	"strings"
	"testing"
)

func TestRowsShowTheMedianAndRejectMissingFigures(t *testing.T) {
	m := measurement{figures: []figure{{"Gap", "a.gap", millisAsSeconds}}}
	got, err := m.rows([][]byte{[]byte(`{"a":{"gap":9000}}`), []byte(`{"a":{"gap":1000}}`), []byte(`{"a":{"gap":2500}}`)})
	if want := "| Gap | 2.50 s |\n"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if got, err := m.rows([][]byte{[]byte(`{"b":1}`)}); err == nil {
		t.Errorf("got %q for a missing figure, want an error", got)
	}
}

func TestRowsRejectAP99OfFewSamples(t *testing.T) {
	m := measurement{figures: []figure{{"Tail", "a.p99", millis}}}
	if got, err := m.rows([][]byte{[]byte(`{"a":{"p99":2,"count":2999}}`)}); err == nil {
		t.Errorf("got %q for 2,999 samples, want an error", got)
	}
	got, err := m.rows([][]byte{[]byte(`{"a":{"p99":2,"count":3000}}`)})
	if want := "| Tail | 2.0 ms |\n"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestPagesListEveryCommandAndFigure(t *testing.T) {
	wantText := func(file, want string) {
		if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (read error: %v)", file, want, err)
		}
	}
	for _, s := range sections {
		for _, m := range s.measurements {
			wantText("../METHOD.md", m.command)
			for _, f := range m.figures {
				wantText("../README.md", "| "+f.label+" |")
			}
		}
	}
}
