package gateway

import (
	"encoding/json"
	"flag"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/rowlock/rowlock/rpc/gateway/internal/describe"
)

var update = flag.Bool("update", false, "regenerate rowlock.openapi.json and the route table")

// TestOpenAPI3File checks that the description is valid, and that the embedded file is current.
func TestOpenAPI3File(t *testing.T) {
	want, err := describe.OpenAPI3(OpenAPI)
	if err != nil {
		t.Fatal(err)
	}
	checkGenerated(t, "rowlock.openapi.json", want)
	api, err := openapi3.NewLoader().LoadFromData(want)
	if err != nil {
		t.Fatal(err)
	}
	if err := api.Components.Validate(t.Context()); err != nil {
		t.Error(err)
	}
	// Paths are validated separately because /v1/tasks/{id} and /v1/tasks/{ids}, which have different methods, count as a conflict.
	for path, item := range api.Paths.Map() {
		if err := item.Validate(t.Context()); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// TestOpenAPI3MatchesSwagger checks that the OpenAPI 3 description has every operation of version 2, that every reference resolves, and
// that path parameters are declared.
func TestOpenAPI3MatchesSwagger(t *testing.T) {
	var old struct {
		Paths       map[string]map[string]struct{ Parameters []any }
		Definitions map[string]any
	}
	type parameter struct {
		Name, In string
		Required bool
		Schema   map[string]any
	}
	var api struct {
		OpenAPI string
		Paths   map[string]map[string]struct {
			OperationID string
			Parameters  []parameter
			RequestBody *struct {
				Content map[string]struct{ Schema map[string]any }
			}
			Responses map[string]struct {
				Description string
				Content     map[string]struct{ Schema map[string]any }
			}
		}
		Components struct{ Schemas map[string]any }
	}
	if err := json.Unmarshal(OpenAPI, &old); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(OpenAPI3(), &api); err != nil {
		t.Fatal(err)
	}
	if api.OpenAPI != "3.0.3" || len(old.Paths) < 50 || len(api.Components.Schemas) != len(old.Definitions)+1 {
		t.Errorf("OpenAPI %s with %d schemas, want %d and Error", api.OpenAPI, len(api.Components.Schemas), len(old.Definitions))
	}
	names := map[string]bool{}
	for path, methods := range old.Paths {
		for method, before := range methods {
			at := method + " " + path
			now, ok := api.Paths[path][method]
			n := len(now.Parameters)
			if now.RequestBody != nil {
				n++
			}
			if !ok || n != len(before.Parameters) || now.Responses["200"].Content["application/json"].Schema == nil {
				t.Errorf("%s: %+v", at, now)
			}
			if names[now.OperationID] {
				t.Errorf("%s: another operation is named %s too", at, now.OperationID)
			}
			names[now.OperationID] = true
			for _, p := range now.Parameters {
				if p.Schema["type"] == nil || (p.In == "path") != strings.Contains(path, "{"+p.Name+"}") || p.In == "path" && !p.Required {
					t.Errorf("%s: parameter %+v", at, p)
				}
			}
		}
	}
	for _, part := range strings.Split(string(OpenAPI3()), `"$ref": "`)[1:] {
		ref, _, _ := strings.Cut(part, `"`)
		if name, ok := strings.CutPrefix(ref, "#/components/schemas/"); !ok || api.Components.Schemas[name] == nil {
			t.Errorf("%s leads nowhere", ref)
		}
	}
}

func TestRequiredResponseFields(t *testing.T) {
	var api struct {
		Components struct {
			Schemas map[string]struct {
				Required   []string
				Properties map[string]any
			}
		}
	}
	if err := json.Unmarshal(OpenAPI3(), &api); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"OpenSessionResponse": "session_id ttl_seconds", "NewTask": "queue", "CompleteBody": "token"} {
		if got := strings.Join(api.Components.Schemas[name].Required, " "); got != want {
			t.Errorf("%s requires %q, want %q", name, got, want)
		}
	}
	for name, schema := range api.Components.Schemas {
		for _, field := range schema.Required {
			if schema.Properties[field] == nil {
				t.Errorf("%s requires %s, which it does not have", name, field)
			}
		}
	}
}
