package httpapi

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input/fields"
)

// A target is a writing route with a path whose parameter is 7.
type target struct {
	*route
	httpMethod, path string
}

func writingRoutes(t *testing.T) (targets []target) {
	t.Helper()
	for s, byMethod := range routes() {
		path := strings.Join([]string{"/v1", s.collection, "7", s.part}[:s.segments+1], "/") + s.verb
		for method, r := range byMethod {
			if method != "GET" {
				targets = append(targets, target{r, method, path})
			}
		}
	}
	if len(targets) < 80 {
		t.Fatalf("got %d writing routes, want at least 80", len(targets))
	}
	return targets
}

// send decodes a request as curl -d sends it.
func (to target) send(query, body string, headers ...string) (proto.Message, error) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(to.httpMethod, to.path+"?"+query, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	found, parameter := findRoute(w, r)
	return found.decode(w, r, newMemory(), parameter, silent())
}

func silent() *ignoredLog { return &ignoredLog{logger: slog.New(slog.DiscardHandler)} }

// leaves yields every field that has a value of its own and is not inside a list or a map.
func leaves(m protoreflect.MessageDescriptor, above fieldPath, yield func(fieldPath)) {
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		path := append(slices.Clone(above), field)
		switch holder := field.Message(); {
		case holder == nil, holder.ParentFile().Package() == "google.protobuf", field.IsMap() && field.MapValue().Message() == nil:
			yield(path)
		case !field.IsList() && !field.IsMap() && !slices.Contains(above, field):
			leaves(holder, path, yield)
		}
	}
}

// samples returns two different values for a field, as they are written in a query. The second is the default, if the field has one.
func samples(field protoreflect.FieldDescriptor) (value, other string) {
	switch {
	case field.IsMap():
		return samples(field.MapValue())
	case fields.BytesFor(field) != nil:
		return "9007199254740993", "1"
	case field.Message() != nil:
		return "2030-01-31T08:00:00Z", "2031-01-31T08:00:00Z"
	case field.Enum() != nil:
		return string(field.Enum().Values().Get(1).Name()), string(field.Enum().Values().Get(0).Name())
	case field.Kind() == protoreflect.BoolKind:
		return "true", "false"
	case field.Kind() == protoreflect.BytesKind:
		return "+/8=", ""
	case field.Kind() == protoreflect.StringKind:
		return "a b", ""
	}
	return "5", "0"
}

// spell returns a value as a query and as a body.
func spell(path fieldPath, value string, nameOf func(protoreflect.FieldDescriptor) string) (query, body string) {
	var names []string
	for _, field := range path {
		names = append(names, nameOf(field))
	}
	key, body := strings.Join(names, "."), strconv.Quote(value)
	switch field := path[len(path)-1]; {
	case field.IsMap():
		key, body = key+"[1]", `{"1":`+body+`}`
	case field.IsList():
		body = "[" + body + "]"
	case fields.BytesFor(field) != nil:
		body = value
	}
	for _, name := range slices.Backward(names) {
		body = fmt.Sprintf("{%q:%s}", name, body)
	}
	return url.Values{key: {value}}.Encode(), body
}

func TestEveryWriteHonorsItsFieldsInBothPlaces(t *testing.T) {
	for _, to := range writingRoutes(t) {
		leaves(to.request.Descriptor(), nil, func(path fieldPath) {
			for _, nameOf := range []func(protoreflect.FieldDescriptor) string{protoreflect.FieldDescriptor.TextName, protoreflect.FieldDescriptor.JSONName} {
				value, other := samples(path[len(path)-1])
				query, body := spell(path, value, nameOf)
				otherQuery, otherBody := spell(path, other, nameOf)
				accepted, refused := [][2]string{{query, ""}, {"", body}, {query, body}}, [][2]string{{query, otherBody}, {otherQuery, body}}
				want := to.request.New()
				if path[0] == to.parameter {
					sameQuery, sameBody := spell(path, "7", nameOf)
					accepted, refused = [][2]string{{sameQuery, ""}, {"", sameBody}}, accepted
				} else if err := (fields.Reader{}).Read([]byte(body), want.Interface()); err != nil {
					t.Fatal(body, err)
				}
				if err := to.setParameter(want, "7"); err != nil {
					t.Fatal(err)
				}
				for _, c := range accepted {
					if got, err := to.send(c[0], c[1]); err != nil || !proto.Equal(got, want.Interface()) {
						t.Errorf("%s %s?%s %s: got %v, %v, want %v", to.httpMethod, to.path, c[0], c[1], got, err, want.Interface())
					}
				}
				for _, c := range refused {
					if got, err := to.send(c[0], c[1]); err == nil || !strings.Contains(err.Error(), "different value") {
						t.Errorf("%s %s?%s %s: got %v, %v, want a conflict", to.httpMethod, to.path, c[0], c[1], got, err)
					}
				}
			}
		})
	}
}

func TestEveryWriteRefusesTheFieldsOfOtherRequests(t *testing.T) {
	names := map[string]bool{"dry-run": true, "DRY_RUN": true, "unique_key": true, "max_tasks": true}
	for _, byMethod := range routes() {
		for _, r := range byMethod {
			for i, all := 0, r.request.Descriptor().Fields(); i < all.Len(); i++ {
				names[all.Get(i).TextName()], names[all.Get(i).JSONName()] = true, true
			}
		}
	}
	for _, to := range writingRoutes(t) {
		for name := range maps.Keys(names) {
			if queryPath(to.request.Descriptor(), name) != nil {
				continue
			}
			cases := [][2]string{{name + "=1", ""}}
			if !to.body { // a declared body accepts no unknown name at all
				cases = append(cases, [2]string{"", `{"` + name + `":1}`}, [2]string{"", name + "=1"})
			}
			for _, c := range cases {
				if _, err := to.send(c[0], c[1]); err == nil || !strings.Contains(err.Error(), "unknown field "+strconv.Quote(name)) {
					t.Fatalf("%s %s?%s %s: got %v, want an unknown field", to.httpMethod, to.path, c[0], c[1], err)
				}
			}
		}
	}
}

// TestEveryWriteIgnoresOtherNamesOutsideItsFields also keeps a new field from taking a name that browsers and proxies add to URLs.
func TestEveryWriteIgnoresOtherNamesOutsideItsFields(t *testing.T) {
	for _, to := range writingRoutes(t) {
		want, err := to.send("", "")
		if err != nil {
			t.Fatal(to.path, err)
		}
		for _, name := range []string{"_", "t", "v", "ts", "cb", "nocache", "timestamp", "nonce", "utm_source", "_token", "api-version", "a[queue]"} {
			for _, c := range []struct {
				query, body string
				refused     bool
			}{
				{name + "=1", "", to.declaresQuery() || to.destructive},
				{name + "=", "", to.declaresQuery()},
				{"", `{"` + name + `":{"queue":1}}`, to.body || to.destructive},
				{"", `{"` + name + `":false}`, to.body || to.destructive},
				{"", `{"` + name + `":null}`, to.body},
				{"", `{"` + name + `":""}`, to.body},
				{"", name + "=1", to.body || to.destructive || to.declaresQuery() && to.httpMethod == "POST"},
			} {
				if got, err := to.send(c.query, c.body); (err != nil) != c.refused || err == nil && !proto.Equal(got, want) {
					t.Errorf("%s %s?%s %s: got %v, %v, want refused = %t", to.httpMethod, to.path, c.query, c.body, got, err, c.refused)
				}
			}
		}
	}
}

func TestDestructiveRoutes(t *testing.T) {
	got := map[string]bool{}
	for _, to := range writingRoutes(t) {
		method := to.method[strings.LastIndex(to.method, "/")+1:]
		if to.destructive {
			got[method] = true
		} else if to.httpMethod == "DELETE" && method != "CloseSession" { // closing a session deletes no data
			t.Errorf("DELETE %s ignores unknown parameters", to.path)
		}
	}
	want := strings.Fields( // as listed in docs/api/README.md
		"BackfillSchedule DeleteAlert DeleteQueue DeleteQuota DeleteSchedule DeleteTasks PurgeQueue RemoveMember RevokeToken StartOperation")
	if got := slices.Sorted(maps.Keys(got)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestIgnoredNamesAreLoggedOnce(t *testing.T) {
	var out strings.Builder
	log := &ignoredLog{logger: slog.New(slog.NewTextHandler(&out, nil))}
	send := func(method, target, body string) {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, target, strings.NewReader(body))
		found, parameter := findRoute(w, r)
		if _, err := found.decode(w, r, newMemory(), parameter, log); err != nil {
			t.Fatal(target, err)
		}
	}
	for _, name := range []string{"a", "b"} {
		send("POST", "/v1/queues/"+name+":pause?color=secret&request_id=r", "")
		send("POST", "/v1/tasks/"+name+":cancel?color=secret", "")
		send("POST", "/v1/workflows/"+name+":cancel", `{"color":"secret"}`)
		send("GET", "/v1/members?color=secret", "")
	}
	if text := out.String(); strings.Count(text, "\n") != 4 || strings.Count(text, "parameter=color") != 4 || strings.Contains(text, "secret") {
		t.Errorf("got %s, want one warning for each of four methods", text)
	}
	for i := range 2 * maxIgnored {
		send("POST", "/v1/queues/a:pause?p"+strconv.Itoa(i)+"=1", "")
	}
	if got := strings.Count(out.String(), "\n"); got != maxIgnored {
		t.Errorf("got %d warnings, want %d", got, maxIgnored)
	}
}

func TestEveryWriteTakesAnIdempotencyKey(t *testing.T) {
	for _, to := range writingRoutes(t) {
		field := to.request.Descriptor().Fields().ByName("request_id")
		if field == nil {
			continue
		}
		for query, want := range map[string]string{"": "key", "request_id=own": "own"} {
			if got, err := to.send(query, "", idempotencyHeader, "key"); err != nil || got.ProtoReflect().Get(field).String() != want {
				t.Errorf("%s %s?%s: got %v, %v, want the request ID %s", to.httpMethod, to.path, query, got, err, want)
			}
		}
	}
}
