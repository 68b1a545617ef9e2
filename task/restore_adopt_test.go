package task

import (
	"math/rand/v2"
	"testing"
)

func TestAdoptionRoundTrip(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	for range 1000 {
		want := InstallImage{Timeline: source.Uint64(), Term: source.Uint64()}
		if want.Adopt.Sequence = source.Uint64() >> (source.Uint64() % 80); want.Adopt.Sequence != 0 {
			source.Read(want.Adopt.Hash[:])
		}
		entry := AppendCommand(AppendCommand(AppendHeader(nil, Header{Time: 1}), &Audited{Command: &want}), &Tick{})
		_, got, err := readEntry(entry, nil)
		if err != nil || len(got) != 2 || *Inner(got[0]).(*InstallImage) != want {
			t.Fatalf("%+v decodes to %+v, %v", want, got, err)
		}
	}
}
