package main

import (
	"slices"
	"testing"
)

func TestExcerptKeepsTheErrorBeforeServerLogs(t *testing.T) {
	want := []string{"    address_test.go:431: the standby is in term 3, want 2\n"}
	logs := slices.Repeat([]string{"    time=2000-01-01T00:00:03.304Z level=INFO msg=stopped\n"}, maxExcerpt)
	if got := excerpt(slices.Concat(want, logs)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
