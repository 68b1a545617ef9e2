package input_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/rowlock/rowlock/input"
)

func loadZone(t *testing.T, name string) *time.Location {
	t.Helper()
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return zone
}

func TestLocalTime(t *testing.T) {
	for _, c := range []struct{ text, zone, want string }{
		{"2030-07-01 09:00", "America/New_York", "2030-07-01T09:00:00-04:00 2030-07-01T09:00:00-04:00"},
		{"2030-03-31", "Europe/Berlin", "2030-03-31T00:00:00+01:00 2030-03-31T23:59:59+02:00"},
		{"2018-11-04", "America/Sao_Paulo", "2018-11-04T01:00:00-02:00 2018-11-04T23:59:59-02:00"}, // no midnight
		{"2023-11-05", "America/Havana", "2023-11-05T00:00:00-04:00 2023-11-05T23:59:59-05:00"},    // two midnights
		{"2030-03-31T02:30", "Europe/Berlin", "skips this time in Europe/Berlin: write a time such as 2030-03-31T03:30:00+02:00"},
		{"2030-10-27T02:30", "Europe/Berlin", "write 2030-10-27T02:30:00+02:00 or 2030-10-27T02:30:00+01:00"},
	} {
		local, ok := input.ParseLocalTime(c.text)
		first, _ := local.First(loadZone(t, c.zone))
		last, err := local.Last(loadZone(t, c.zone))
		got := first.Format(time.RFC3339) + " " + last.Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !ok || !strings.HasSuffix(got, c.want) {
			t.Errorf("%s in %s: %s, want %s", c.text, c.zone, got, c.want)
		}
	}
	for _, text := range []string{"", "2030-02-30", "2030-01-31 25:00", "2030-01-31 08:00Z", "2030-01-31 08:00 CET", "31.01.2030"} {
		if _, ok := input.ParseLocalTime(text); ok {
			t.Errorf("%q was read as a local time", text)
		}
	}
}

func TestLocalTimeRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for _, name := range []string{"UTC", "Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Pacific/Kiritimati"} {
		zone := loadZone(t, name)
		for range 5000 {
			want := time.Unix(1_600_000_000+random.Int64N(400_000_000), 0).In(zone)
			local, _ := input.ParseLocalTime(want.Format(time.DateTime))
			got, err := local.First(zone)
			if !got.Equal(want) && (err == nil || !strings.Contains(err.Error(), want.Format(time.RFC3339))) {
				t.Fatalf("%s: %s, %v", want, got, err)
			}
		}
	}
}
