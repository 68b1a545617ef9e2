package httpapi

import (
	"maps"
	"mime"
	"net/http"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/rpc/internal/routetable"
)

// A route maps an HTTP method and a path to a unary gRPC method.
type route struct {
	method            string
	request, response protoreflect.MessageType
	parameter         protoreflect.FieldDescriptor // the field in the path, or nil
	body              bool                         // whether the description puts the other fields in the body instead of the query
	writes            bool                         // whether the HTTP method is not GET
	destructive       bool                         // whether it refuses every unknown name that has a value
}

// declaresQuery reports whether the description puts any field in the query.
func (rt *route) declaresQuery() bool {
	others := rt.request.Descriptor().Fields().Len()
	if rt.parameter != nil {
		others--
	}
	return !rt.body && others > 0
}

// A shape is a path without its parameter. Every path has the form
// /v1/COLLECTION[/PARAMETER[/PART]][:VERB].
type shape struct {
	collection, part, verb string
	segments               int
}

// shapeOf splits a path at its last colon if withVerb is set. Otherwise, a colon is part of its
// segment.
func shapeOf(path string, withVerb bool) (s shape, parameter string) {
	path = strings.TrimPrefix(path, "/v1/")
	if i := strings.LastIndexAny(path, ":/"); withVerb && i > 0 && path[i] == ':' && path[i-1] != '/' {
		s.verb = path[i:]
		path = path[:i]
	}
	s.segments = strings.Count(path, "/") + 1
	s.collection, path, _ = strings.Cut(path, "/")
	parameter, s.part, _ = strings.Cut(path, "/")
	return s, parameter
}

// routes returns the routes by shape and HTTP method. The table and the types are generated from
// the same files, so an error is a broken build.
var routes = sync.OnceValue(func() map[shape]map[string]*route {
	table := map[shape]map[string]*route{}
	for _, r := range routetable.All {
		s, parameter := shapeOf(r.Path, true)
		if table[s] == nil {
			table[s] = map[string]*route{}
		}
		method := must(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(r.Service + "." + r.Method))).(protoreflect.MethodDescriptor)
		table[s][r.HTTPMethod] = &route{
			method:      "/" + r.Service + "/" + r.Method,
			request:     must(protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())),
			response:    must(protoregistry.GlobalTypes.FindMessageByName(method.Output().FullName())),
			parameter:   method.Input().Fields().ByName(protoreflect.Name(strings.Trim(parameter, "{}"))),
			body:        r.Body,
			writes:      r.HTTPMethod != http.MethodGet,
			destructive: r.Destructive(),
		}
	}
	return table
})

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// match returns the route for an HTTP method and a path, and the path's parameter. If there is no
// route, it returns the methods that the path allows.
func match(method, path string) (r *route, parameter string, allowed []string) {
	for _, withVerb := range []bool{true, false} {
		s, parameter := shapeOf(path, withVerb)
		byMethod := routes()[s]
		if r := byMethod[method]; r != nil {
			return r, parameter, nil
		}
		if allowed == nil {
			allowed = slices.Sorted(maps.Keys(byMethod))
		}
	}
	return nil, "", allowed
}

// findRoute returns the route of a request and its parameter, or writes an error response and
// returns nil. A POST of a form can stand in for a GET, or for the method in
// X-HTTP-Method-Override.
func findRoute(w http.ResponseWriter, r *http.Request) (*route, string) {
	method := r.Method
	if override := r.Header.Get("X-Http-Method-Override"); override != "" && postsForm(r) {
		method = strings.ToUpper(override)
	}
	found, parameter, allowed := match(method, r.URL.Path)
	if found == nil && method == http.MethodPost && postsForm(r) {
		found, parameter, _ = match(http.MethodGet, r.URL.Path)
	}
	if found == nil && allowed != nil {
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		writeError(w, http.StatusMethodNotAllowed, ErrorBody{
			Code: int(codes.Unimplemented), Status: "UNIMPLEMENTED", Reason: "no_such_method",
			Message: method + " is not allowed for " + withAdvice(r.URL.Path),
		})
	} else if found == nil {
		noSuchPath(w, r)
	}
	return found, parameter
}

func postsForm(r *http.Request) bool { return r.Method == http.MethodPost && isForm(r) }

func isForm(r *http.Request) bool {
	mediaType, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return err == nil && mediaType == "application/x-www-form-urlencoded"
}

func noSuchPath(w http.ResponseWriter, r *http.Request) {
	writeError(w, http.StatusNotFound, ErrorBody{
		Code: int(codes.NotFound), Status: "NOT_FOUND", Reason: "no_such_path",
		Message: "no route for " + withAdvice(r.URL.Path),
	})
}

func withAdvice(path string) string {
	if path != "/" && strings.HasSuffix(path, "/") {
		return path + ": remove the trailing slash, or see /openapi.json"
	}
	return path + ": see /openapi.json"
}
