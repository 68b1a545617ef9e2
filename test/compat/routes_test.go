//go:build system

package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestReleasedRoutes checks that every released HTTP route and parameter still exists. ROWLOCK_TEST_RELEASE=1 rewrites the list.
func TestReleasedRoutes(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "rpc", "gateway", "rowlock.swagger.json"))
	if err != nil {
		t.Fatal(err)
	}
	var api struct {
		Paths map[string]map[string]struct {
			Parameters []struct {
				Name string `json:"name"`
			} `json:"parameters"`
		} `json:"paths"`
	}
	if err := json.Unmarshal(text, &api); err != nil {
		t.Fatal(err)
	}
	var today []string
	for path, methods := range api.Paths {
		for method, route := range methods {
			today = append(today, strings.ToUpper(method)+" "+path)
			for _, p := range route.Parameters {
				today = append(today, strings.ToUpper(method)+" "+path+" "+p.Name)
			}
		}
	}
	checkReleased(t, "released-routes.txt", today)
}
