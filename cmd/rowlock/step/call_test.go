package step

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/stepsocket"
)

func TestCommandDoesNotRunIfTheWorkerIgnoresItsKeyName(t *testing.T) {
	req := stepsocket.Request{Name: "payment", KeyName: "charge"}
	got := run(t.Context(), &cli.Program{}, []string{"true"}, req, "0000000000001/payment")
	if got.Code != stepsocket.ExitError || !strings.Contains(got.Cause, "--key-name") {
		t.Errorf("got %+v, want exit code %d and a cause that names the flag", got, stepsocket.ExitError)
	}
}
