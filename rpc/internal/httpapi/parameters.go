package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/message"
)

// decode reads a request. parameter is the field in its path. The names that it ignores go to log.
func (rt *route) decode(w http.ResponseWriter, r *http.Request, memory *intake.Request, parameter string, log *ignoredLog) (proto.Message, error) {
	m := rt.request.New()
	request := m.Interface()
	if rt.writes {
		d := writeDecoder{route: rt, http: r, pathValue: parameter, request: m, onIgnored: func(name string) { log.add(rt, name) }}
		if err := readBody(w, r, memory, request, d.decode); err != nil {
			return nil, err
		}
		applyIdempotencyKey(r.Header.Get(idempotencyHeader), request)
	} else {
		err := rt.setParameter(m, parameter)
		if err == nil {
			err = rt.readForm(w, r, request, log)
		}
		if errors.Is(err, errFormTooLarge) {
			return nil, err
		} else if err != nil {
			return nil, status.Error(codes.InvalidArgument, err.Error())
		}
	}
	if !rt.writes || !utf8.ValidString(parameter) { // a write's body and query have been checked
		if field := fields.OddText(request); field != "" {
			return nil, status.Error(codes.InvalidArgument, field+" isn't valid UTF-8")
		}
	}
	return request, nil
}

// setParameter sets the field in the path, which is a string, a comma-separated list of strings or
// a uint64.
func (rt *route) setParameter(m protoreflect.Message, text string) error {
	switch field := rt.parameter; {
	case field == nil:
	case field.IsList():
		m.Clear(field)
		for element := range strings.SplitSeq(text, ",") {
			m.Mutable(field).List().Append(protoreflect.ValueOfString(element))
		}
	case field.Kind() == protoreflect.StringKind:
		m.Set(field, protoreflect.ValueOfString(text))
	default:
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return fmt.Errorf("%s in the path is not a number or is out of range", field.Name())
		}
		m.Set(field, protoreflect.ValueOfUint64(n))
	}
	return nil
}

// readForm reads the query of a GET route, and a form in the body, which has the size limit of a
// query. The path takes precedence over both.
func (rt *route) readForm(w http.ResponseWriter, r *http.Request, request proto.Message, log *ignoredLog) error {
	r = r.WithContext(r.Context()) // a handler must not modify its request
	r.Body = http.MaxBytesReader(w, r.Body, MaxHeader)
	defer io.Copy(io.Discard, r.Body) //nolint:errcheck // net/http notices a disconnect only after the body has been read

	if !rt.declaresQuery() {
		for key := range r.URL.Query() {
			log.add(rt, key)
		}
		return nil
	}

	err := r.ParseForm()
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errFormTooLarge
	}
	if err != nil {
		return err
	}
	var inPath [][]string
	if rt.parameter != nil {
		inPath = [][]string{{string(rt.parameter.Name())}}
	}
	_, err = parseQuery(request, r.Form, inPath)
	return err
}

// listSubscript matches the ends of states[] and states[0], which Ruby and PHP write for the
// elements of a list.
var listSubscript = regexp.MustCompile(`\[\d*\]$`)

// A fieldPath leads from a message to one of its fields, through the fields that hold it.
type fieldPath []protoreflect.FieldDescriptor

// parseQuery sets the fields of target from query parameters, except for the ignored fields, and
// returns the fields that the parameters name. It rejects unknown parameters.
func parseQuery(target proto.Message, values url.Values, ignored [][]string) (paths []fieldPath, err error) {
	read := make(url.Values, len(values))
	byIndex := func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) } // ids[2] precedes ids[10]
	for _, key := range slices.SortedFunc(maps.Keys(values), byIndex) {
		path := queryPath(target.ProtoReflect().Descriptor(), key)
		if path == nil {
			return nil, fmt.Errorf("unknown field %q in the query", message.Clip(key))
		}
		field := path[len(path)-1]
		name := key
		if twin := fields.BytesFor(field); twin != nil { // a JSON payload keeps its bytes, as it does in a body
			path[len(path)-1] = twin
			name = key[:strings.LastIndex(key, ".")+1] + string(twin.Name())
		}
		texts := values[key]
		if field.IsList() {
			name = listSubscript.ReplaceAllString(key, "")
			if strings.HasSuffix(key, "[]") && slices.Equal(texts, []string{""}) { // how Ruby writes an empty list
				texts = nil
			}
		}
		for _, text := range texts {
			written, err := fields.Query(field, text)
			if err != nil {
				return nil, fmt.Errorf("%s %q: %w", message.Clip(key), message.Clip(text), err)
			}
			read[name] = append(read[name], written...)
		}
		if !slices.ContainsFunc(paths, func(p fieldPath) bool { return slices.Equal(p, path) }) { // each entry of a map has its own key
			paths = append(paths, path)
		}
	}
	if err := new(runtime.DefaultQueryParser).Parse(target, read, utilities.NewDoubleArray(ignored)); err != nil {
		// The protobuf library adds a prefix to its errors, and no-break spaces that make their
		// text unstable.
		return nil, errors.New(strings.TrimPrefix(strings.ReplaceAll(err.Error(), "\u00a0", " "), "proto: "))
	}
	return paths, nil
}

// queryPath returns the field that a key such as selection.queue or labels[team] names, or nil if
// there is none.
func queryPath(of protoreflect.MessageDescriptor, key string) (path fieldPath) {
	names, subscript, found := strings.Cut(key, "[")
	if found && (!strings.HasSuffix(subscript, "]") || strings.Contains(subscript, "[")) { // the query parser would skip such a key
		return nil
	}
	for name := range strings.SplitSeq(names, ".") {
		if of == nil {
			return nil
		}
		field := of.Fields().ByName(protoreflect.Name(name))
		if field == nil {
			field = of.Fields().ByJSONName(name)
		}
		if field == nil {
			return nil
		}
		path = append(path, field)
		of = field.Message()
	}
	return path
}
