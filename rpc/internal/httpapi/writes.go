package httpapi

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A writeDecoder decodes an HTTP request to any route but a GET into a protobuf request. If it
// silently dropped an option, such as a filter, a careful request could become a destructive one.
// It therefore follows these rules:
//
//   - A field may be given in the path, the query or the body. If two of them give it different
//     values, the request is refused.
//   - A name that is not a field of this request, but is a field of another one, is refused.
//   - The OpenAPI description puts a route's fields either in the body or in the query. Any other
//     unknown name in that place is refused. In the other place it is ignored, except that a route
//     that is marked as destructive refuses it if it has a value.
//   - A criterion of a bulk operation that is present but empty is refused (criteria.go).
type writeDecoder struct {
	route     *route
	http      *http.Request
	pathValue string // the value of the route's field in the path
	request   protoreflect.Message
	onIgnored func(name string) // called for each name that is ignored

	// query has the parameters of the query and of a form that are not ignored.
	query url.Values
	// explicitZeros has the fields that the body explicitly sets to their default value. A protobuf
	// message cannot tell those from unset fields, so a different value in the query would go
	// unnoticed. For example, the body {"dry_run": false} conflicts with the query ?dry_run=true.
	explicitZeros map[messageField]bool
	// emptyCriterion names a field of the request's selection that is given without a value, if any.
	emptyCriterion protoreflect.Name
}

// A messageField is a field of one message.
type messageField struct {
	holder proto.Message
	field  protoreflect.FieldDescriptor
}

// decode fills the request. body is nil if it is blank.
func (d *writeDecoder) decode(body []byte, limit fields.Limit) (err error) {
	if err := d.addToQuery(d.http.URL.RawQuery, d.route.declaresQuery()); err != nil {
		return err
	}

	switch text := bytes.TrimSpace(body); {
	case len(text) == 0:
	case d.route.body: // the route's fields belong in the body, so it must be JSON
		err = d.readJSON(body, limit)
	case string(text) == "null": // how some clients encode the absence of a body
	case isForm(d.http) && text[0] != '{' && text[0] != '[': // curl labels JSON as a form too
		if len(text) > MaxHeader {
			return errFormTooLarge
		}
		strict := d.route.declaresQuery() && d.http.Method == http.MethodPost
		err = d.addToQuery(string(text), strict)
	default:
		err = d.readJSON(body, limit)
	}
	if err != nil {
		return err
	}

	// The request has the body's fields at this point. Those of the query and then of the path are
	// added, and each is compared with any value that is already there.
	if err := d.mergeQuery(); err != nil {
		return fault.Invalid("%v", err)
	}
	if err := d.mergePathValue(); err != nil {
		return fault.Invalid("%v", err)
	}
	return d.checkCriteria()
}

// addToQuery adds the parameters of a query or a form to d.query. If strict is set, unknown
// names are added too instead of being ignored, so that mergeQuery refuses them.
func (d *writeDecoder) addToQuery(text string, strict bool) error {
	if text == "" {
		return nil
	}

	values, err := url.ParseQuery(text)

	// ParseQuery skips a malformed pair and returns the others. The skipped pair may be an option,
	// so the request is refused.
	if err != nil {
		return fault.Invalid("invalid query: %v", err)
	}
	if d.query == nil {
		d.query = url.Values{}
	}

	for _, key := range slices.Sorted(maps.Keys(values)) {
		switch name := firstName(key); {
		case queryPath(d.request.Descriptor(), name) == nil && isFieldName(name):
			return fault.Invalid("unknown field %q in the query: %s",
				message.Clip(key), adviceFor(d.request.Descriptor(), name))
		case strict || isFieldName(name):
			d.query[key] = append(d.query[key], values[key]...)
		case d.route.destructive && strings.Join(values[key], "") != "":
			return fault.Invalid(
				"unknown field %q in the query: ignoring it could change more than you intend",
				message.Clip(key))
		default:
			d.onIgnored(key)
		}
	}
	return nil
}

// readJSON decodes a JSON body into the request. It records in d.explicitZeros which of the query's
// fields the body sets to their default, so that mergeQuery can detect a conflict.
func (d *writeDecoder) readJSON(body []byte, limit fields.Limit) error {
	reader := fields.Reader{EmptyLists: true, IgnoreOnlyEmpty: d.route.destructive}
	if !d.route.body {
		// This route's fields belong in the query, so unknown names in the body may be ignored. A
		// name that is a field of any request is never ignored.
		reader.Ignore = func(name string) bool {
			if isFieldName(firstName(name)) {
				return false
			}
			d.onIgnored(name)
			return true
		}
	}

	if _, ok := d.request.Interface().(selecting); ok {
		reader.OnNull = d.noteEmpty
		reader.OnZero = d.noteEmpty
	}
	if len(d.query) > 0 {
		// Recording only the query's fields keeps d.explicitZeros small in a large batch.
		inQuery := map[protoreflect.FieldDescriptor]bool{}
		for key := range d.query {
			for _, field := range queryPath(d.request.Descriptor(), key) {
				inQuery[field] = true
			}
		}

		d.explicitZeros = map[messageField]bool{}
		reader.OnZero = func(m protoreflect.Message, field protoreflect.FieldDescriptor) {
			d.noteEmpty(m, field)
			if inQuery[field] {
				d.explicitZeros[messageField{m.Interface(), field}] = true
			}
		}
	}
	return reader.ReadLimited(body, d.request.Interface(), limit)
}

// mergeQuery copies the fields of the query to the request, which already has the fields of the body.
// It returns an error if the two give a field different values.
func (d *writeDecoder) mergeQuery() error {
	if len(d.query) == 0 {
		return nil
	}

	parsed := d.request.New()
	paths, err := parseQuery(parsed.Interface(), d.query, nil)
	if err != nil {
		return err
	}
	if field := fields.OddText(parsed.Interface()); field != "" {
		return fmt.Errorf("%s isn't valid UTF-8", field)
	}

	for _, path := range paths {
		from := parsed
		to := d.request
		prefix := ""
		for _, holder := range path[:len(path)-1] {
			from = from.Get(holder).Message()
			to = to.Mutable(holder).Message()
			prefix += string(holder.Name()) + "."
		}

		field := path[len(path)-1]
		if !from.Has(field) {
			d.noteEmpty(from, field)
		}
		agrees := d.copyField(from, to, field)
		if !agrees {
			return fmt.Errorf("%s%s has different values in the query and the body: send it once",
				prefix, field.Name())
		}
	}
	return nil
}

// copyField copies a field, or the entries of a map, from the query's message to the body's. It
// reports false if the body has a different value, or has set another field of the same oneof.
func (d *writeDecoder) copyField(
	from, to protoreflect.Message,
	field protoreflect.FieldDescriptor,
) (agrees bool) {
	value := from.Get(field)
	if field.IsMap() {
		entries := to.Mutable(field).Map()
		agrees = true
		value.Map().Range(func(key protoreflect.MapKey, entry protoreflect.Value) bool {
			agrees = !entries.Has(key) || entries.Get(key).Equal(entry)
			entries.Set(key, entry)
			return agrees
		})
		return agrees
	}

	oneof := field.ContainingOneof()
	setsOtherOneofField := oneof != nil && cmp.Or(to.WhichOneof(oneof), field) != field
	if setsOtherOneofField {
		return false
	}
	setInBody := to.Has(field) || d.explicitZeros[messageField{to.Interface(), field}]
	if setInBody {
		return to.Get(field).Equal(value)
	}
	if from.Has(field) {
		to.Set(field, value)
	}
	return true
}

// mergePathValue sets the field whose value is part of the URL path, such as a queue's name. It
// returns an error if the query or the body gives that field a different value, with two
// exceptions:
//
//   - The other value is empty. Generated clients send an empty value for such a field.
//   - The body is a schedule that was read from the API, as its revision shows. Putting it under
//     another name in the path copies the schedule, without its etag and declaration.
func (d *writeDecoder) mergePathValue() error {
	field := d.route.parameter
	schedule, _ := d.request.Interface().(*pb.PutScheduleRequest)
	copiesSchedule := schedule.GetRevision() != 0
	if field != nil && copiesSchedule && schedule.GetName() != "" && schedule.GetName() != d.pathValue {
		schedule.Etag = ""
		schedule.Declared = nil
	}
	if field == nil || !d.request.Has(field) || copiesSchedule {
		return d.route.setParameter(d.request, d.pathValue)
	}

	inPath := d.request.New()
	if err := d.route.setParameter(inPath, d.pathValue); err != nil {
		return err
	}
	if !inPath.Get(field).Equal(d.request.Get(field)) {
		return fmt.Errorf(
			"%s is %q in the path, but has a different value in the query or the body: send it once",
			field.Name(), message.Clip(d.pathValue))
	}
	return nil
}

// firstName returns the start of a key such as selection.queue or labels[team].
func firstName(key string) string {
	if i := strings.IndexAny(key, ".["); i >= 0 {
		return key[:i]
	}
	return key
}
