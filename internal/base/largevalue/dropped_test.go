package largevalue

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestOutputIsWholeOrTooLong(t *testing.T) {
	source := rand.NewChaCha8([32]byte{1})
	random := rand.New(source)
	text := make([]byte, 6*Limit)
	_, _ = source.Read(text)
	for _, size := range []int{0, Limit, Limit + 1, 2 * Limit, 2*Limit + 1, len(text)} {
		var out Output
		for rest := text[:size]; len(rest) > 0; {
			n, _ := out.Write(rest[:min(len(rest), random.IntN(3<<random.IntN(21)))])
			rest = rest[n:]
		}
		if !bytes.HasSuffix(text[:size], out) || len(out) < min(size, Limit+1) || len(out) > 2*Limit {
			t.Errorf("%d bytes: kept %d, want all of them or an end above the limit", size, len(out))
		}
	}
}
