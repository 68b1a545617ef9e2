//go:build system

package compat

import "testing"

// replayHashes has the state hash to which each release's log archive replays. The archives contain few hashes of their own, so
// `backup verify --log` alone would accept most changes to the rules of a frozen level.
var replayHashes = map[string]string{
	"0.1.0":  "b5b00616feadc0ac",
	"0.2.0":  "fd57fc2960184c16",
	"0.3.0":  "b3b30c5f3fed3f3e",
	"0.4.0":  "5d99981412b37897",
	"0.5.0":  "0b6533db0f40a8da",
	"0.6.0":  "03739cce61bef7e3",
	"0.7.0":  "3558578b6d107f06",
	"0.8.0":  "e5ddf9ddb4d81c21",
	"0.9.0":  "05ff40ecc4f035a2",
	"0.10.0": "33989749494653a8",
	"0.11.0": "1b9f349c91ad926a",
	"0.12.0": "066a492b5e6ff2fa",
}

func TestArchivesReplayToTheirHashes(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			unpack(t, r).checkReplay(replayHashes[r.version])
		})
	}
	t.Run("debounced-0.12.0", func(t *testing.T) {
		t.Parallel()
		unpackDebounced(t).checkReplay("aebad5e9e4c595e7")
	})
}

func (s *stored) checkReplay(want string) {
	s.t.Helper()
	var report struct {
		Replays []struct {
			Hash string `json:"state_hash"`
		}
	}
	s.decode(s.command("backup", "verify", "--log", "--from", s.path("archive"), "-o", "json"), &report)
	if len(report.Replays) != 1 || report.Replays[0].Hash != want {
		s.t.Errorf("got %+v, want one replay to the hash %s", report.Replays, want)
	}
}
