//go:build system

package e2e

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

// binary is the program under test, built by TestMain.
var binary string

func TestMain(m *testing.M) {
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if os.Getenv(proxiedAddr) != "" { // this is the client subprocess of the proxy test, which needs no server binary
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "rowlock-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if binary, err = process.Build(context.Background(), dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}
