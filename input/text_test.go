package input_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rowlock/rowlock/input"
)

func TestLineEnds(t *testing.T) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		for _, text := range []string{"1A|1B||1C", "1A|1B||1C|"} {
			got := ""
			err := input.Lines(iotest.OneByteReader(strings.NewReader(strings.ReplaceAll(text, "|", end))), 64, func(n int, line []byte) error {
				got += fmt.Sprintf("%d:%s ", n, line)
				return nil
			})
			if got != "1:1A 2:1B 4:1C " || err != nil {
				t.Errorf("%q with %q: %q, %v", text, end, got, err)
			}
		}
	}
}
