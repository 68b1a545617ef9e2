package access

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "regenerate the table in docs/security.md")

// generated marks the start of the generated table. The text above it is written by hand.
const generated = "<!-- Below, everything is generated from rpc/access/rules.go: make generate. -->\n"

// TestSecurityPage checks that docs/security.md lists the access that each method requires. With -update, it rewrites the table.
func TestSecurityPage(t *testing.T) {
	page := filepath.Join("..", "..", "docs", "security.md")
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	written, listed, ok := strings.Cut(string(text), generated)
	if !ok {
		t.Fatalf("%s lacks the line %s", page, generated)
	}
	want := table()
	if *update {
		if err := os.WriteFile(page, []byte(written+generated+want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if listed != want {
		t.Errorf("docs/security.md is stale: make generate\nit has\n%s\nwant\n%s", listed, want)
	}
}

// table returns the Markdown table. Methods of a service that have the same rule share a row.
func table() string {
	methods := map[string][]string{}
	for full, r := range rules {
		service, method, _ := strings.Cut(strings.TrimPrefix(full, "/"), "/")
		row := fmt.Sprintf("| `%s` | %%s | %s | %s |\n", strings.TrimPrefix(service, "rowlock.v1."), r.who(), r.where())
		methods[row] = append(methods[row], "`"+method+"`")
	}
	var rows []string
	for row, names := range methods {
		slices.Sort(names)
		rows = append(rows, fmt.Sprintf(row, strings.Join(names, ", ")))
	}
	slices.Sort(rows)
	return "\n| Service | Methods | Roles | Granted on |\n|---|---|---|---|\n" + strings.Join(rows, "")
}

// who returns the roles that a rule admits.
func (r rule) who() string {
	switch {
	case r.scope == public:
		return "none needed"
	case r.scope == tokenInRequest, r.scope == served:
		return "any"
	case r.scope == membership && r.action == Observe:
		return "any; members"
	}
	var roles []string
	for _, role := range Roles {
		if slices.Contains(actions[role], r.action) {
			roles = append(roles, string(role))
		}
	}
	if r.scope == membership {
		roles = append(roles, "members")
	}
	return strings.Join(roles, ", ")
}

// where describes the queues on which the caller needs the role.
func (r rule) where() string {
	return map[scope]string{
		named: "the affected queues", served: "the worker's queues", listed: "any queue; results are limited to the caller's queues",
		somewhere: "any queue", everywhere: "all queues", membership: "the cluster", tokenInRequest: "the affected queues; the token is in the request",
	}[r.scope]
}
