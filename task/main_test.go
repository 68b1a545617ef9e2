package task_test

import (
	"flag"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
)

// TestMain makes the long variants of the property tests opt-in too. With -short, rapid runs a fifth of the checks, with half the steps.
func TestMain(m *testing.M) {
	flag.Parse()
	if !suite.Long() {
		if err := flag.Set("test.short", "true"); err != nil {
			panic(err)
		}
	}
	m.Run()
}
