package raftfsm

import (
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestStalledWritesAreLogged(t *testing.T) {
	var out strings.Builder
	s, now := diskSpeed{logger: slog.New(slog.NewTextHandler(&out, nil))}, time.Now()
	s.observe(stalledWrite-1, now)
	s.observe(5*time.Second, now)
	s.observe(6*time.Second, now.Add(stallWarningEvery-1))
	s.observe(7*time.Second, now.Add(stallWarningEvery))
	if got := regexp.MustCompile(`took=\S+`).FindAllString(out.String(), -1); !slices.Equal(got, []string{"took=5s", "took=7s"}) {
		t.Errorf("the log is\n%s", &out)
	}
}
