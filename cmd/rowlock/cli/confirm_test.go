package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
)

// TestReadYesNo checks that only "y" and "yes" confirm, and that cancellation interrupts the prompt.
func TestReadYesNo(t *testing.T) {
	for text, want := range map[string]bool{"y\n": true, "Yes \n": true, "y": true, "n\n": false, "\n": false, "": false, "yesterday\n": false} {
		if got, err := readYesNo(t.Context(), strings.NewReader(text)); got != want || err != nil {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	ctx, interrupt := context.WithCancel(t.Context())
	from, to := io.Pipe()
	defer to.Close()
	interrupt()
	if yes, err := readYesNo(ctx, from); yes || !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted: got %v, %v, want false, context.Canceled", yes, err)
	}
}
