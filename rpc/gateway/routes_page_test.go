package gateway

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

const routesIntroduction = `<!-- This page is generated from the OpenAPI description: make generate. -->

# HTTP routes

Each route calls one gRPC method. The fields go in the JSON body or, if the route has no body, in the query. The
[OpenAPI description](../../rpc/gateway/rowlock.openapi.json) explains each field and response. The [API guide](README.md) has the common rules,
and the routes for streams, sign-in and health checks.
`

// TestRoutesPage checks that docs/api/routes.md lists every route with its summary and the fields of its request.
func TestRoutesPage(t *testing.T) {
	var api struct {
		Paths map[string]map[string]struct {
			OperationID, Summary string
			Parameters           []struct {
				Name, In string
				Schema   struct {
					Ref string `json:"$ref"`
				}
			}
		}
		Definitions map[string]struct{ Properties map[string]any }
	}
	if err := json.Unmarshal(OpenAPI, &api); err != nil {
		t.Fatal(err)
	}
	cell := strings.NewReplacer("\n", " ", "|", `\|`, "<", "&lt;", "*", `\*`)
	rows := map[string]string{} // by service
	for _, route := range slices.Sorted(maps.Keys(api.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(api.Paths[route])) {
			operation := api.Paths[route][method]
			var fields []string
			for _, p := range operation.Parameters {
				if p.In == "query" {
					fields = append(fields, "`"+p.Name+"`")
				}
				for _, name := range slices.Sorted(maps.Keys(api.Definitions[path.Base(p.Schema.Ref)].Properties)) {
					fields = append(fields, "`"+name+"`")
				}
			}
			service, name, _ := strings.Cut(operation.OperationID, "_")
			summary := cell.Replace(cmp.Or(operation.Summary, name))
			rows[service] += fmt.Sprintf("| `%s %s` | %s | %s |\n", strings.ToUpper(method), route, summary, strings.Join(fields, ", "))
		}
	}
	page := []byte(routesIntroduction)
	for _, service := range slices.Sorted(maps.Keys(rows)) {
		page = fmt.Appendf(page, "\n## %s\n\n| Route | Method | Fields |\n|---|---|---|\n%s", service, rows[service])
	}
	checkGenerated(t, "../../docs/api/routes.md", page)
}
