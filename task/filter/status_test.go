package filter

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"testing"
)

func TestStatusesAreCauses(t *testing.T) {
	for form, separates := range map[string]bool{
		"HTTP %d":                                          true,
		"got HTTP/1.1 %d from the gateway":                 true,
		"unexpected status %d":                             true,
		"Request failed with status code %d":               true,
		"StatusCode: %d, RequestID: 7f3c2a1b9d":            true,
		`{"status": "%d", "id": 17}`:                       true,
		"googleapi: Error %d: try again":                   true,
		"urllib.error.HTTPError: HTTP Error %d: no":        true,
		"requests.exceptions.HTTPError: %d for url: /v1/x": true,
		"aiohttp.ClientResponseError: %d, message='no'":    true,
		"row %d is invalid":                                false,
		"timed out after status %dms":                      false,
		"error %d,000 rows were dropped":                   false,
		"terror %d":                                        false,
		"%d":                                               false,
		"the path api/1.1 %d":                              false,
	} {
		if got := PrintOf(fmt.Sprintf(form, 402)) != PrintOf(fmt.Sprintf(form, 503)); got != separates {
			t.Errorf("%q separates 402 from 503: %t, want %t", form, got, separates)
		}
	}
}

func TestOnlyRegisteredErrorStatusesAreKept(t *testing.T) {
	for n := range 1000 {
		want := n >= 400 && http.StatusText(n) != ""
		if got := len(appendStatuses(nil, fmt.Sprintf("Error: %03d rows", n))) > 0; got != want {
			t.Errorf("%d is kept: %t, want %t", n, got, want)
		}
	}
}

// A status is found, and the other numbers stay masked, whatever surrounds it.
func TestStatusAmongRandomDetails(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"row N", "of N", "N ms", "/v1/N", `"N"`, "10.0.0.N", "(N)"}
	for range 1000 {
		var form []string
		for range 4 {
			form = append(form, pieces[random.IntN(len(pieces))])
		}
		form[random.IntN(len(form))] = "status S"
		fill := func(status string) string {
			return strings.NewReplacer("N", strconv.Itoa(random.IntN(600)), "S", status).Replace(strings.Join(form, "; "))
		}
		if a, b, c := fill("503"), fill("503"), fill("402"); PrintOf(a) != PrintOf(b) || PrintOf(a) == PrintOf(c) {
			t.Fatalf("want one cause for %q and %q, and another for %q", a, b, c)
		}
	}
}
