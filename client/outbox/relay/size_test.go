package relay_test

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client/clienttest"
)

// TestProgramHasNoTimeZoneData searches this test's binary for the name of a zone. The relay and clienttest depend on the package that
// embeds the data, but never call it.
func TestProgramHasNoTimeZoneData(t *testing.T) {
	t.Logf("linked: %p and %p", Example, clienttest.NewMemory)

	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	zone := strings.Join([]string{"America", "Vancouver"}, "/") // a literal would be found too
	if bytes.Contains(program, []byte(zone)) {
		t.Error("the program contains time zone data")
	}
}
