package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/rpc/gateway"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The bound that docs/INTERNALS.md states: all bytes allocated for a request, including garbage.
const (
	allocatedPerByte    = 24
	allocatedPerElement = 4 << 10
	allocatedPerRequest = 1 << 20
)

// shape is a request in which one field is as large as possible.
type shape struct {
	name     string
	wire     []byte
	json     string
	elements int // number of elements that the server may decode
}

const shapeSize = 192 << 10

func delimited(fd protoreflect.FieldDescriptor, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, fd.Number(), protowire.BytesType), value)
}

// listShape has n elements of the smallest size.
func listShape(fd protoreflect.FieldDescriptor, n int) shape {
	s := shape{name: fmt.Sprintf("%s*%d", fd.Name(), n), elements: min(n, intake.MaxElements)}
	element := "1"
	switch {
	case fd.IsMap():
		entries := make([]string, n)
		for i := range n {
			entries[i] = `"` + strconv.Itoa(i) + `":"1"`
			s.wire = append(s.wire, delimited(fd, delimited(fd.MapKey(), []byte(strconv.Itoa(i))))...)
		}
		s.json = fmt.Sprintf(`%q:{%s}`, fd.Name(), strings.Join(entries, ","))
		return s
	case fd.Message() != nil:
		s.wire, element = bytes.Repeat(delimited(fd, nil), n), "{}"
	case fd.Kind() == protoreflect.StringKind:
		s.wire, element = bytes.Repeat(delimited(fd, nil), n), `""`
	default:
		s.wire = delimited(fd, bytes.Repeat([]byte{1}, n))
	}
	s.json = fmt.Sprintf(`%q:[%s%s]`, fd.Name(), strings.Repeat(element+",", n-1), element)
	return s
}

// shapesOf yields a shape for every string, list and map in a message type. The JSON lacks its outer braces.
func shapesOf(d protoreflect.MessageDescriptor, depth int, yield func(shape)) {
	long := strings.Repeat("\x7f", shapeSize) // grows fourfold if an error quotes it
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		emit := func(s shape) { // with valid names and IDs, so that handlers get as far as this field
			for name, value := range map[protoreflect.Name]string{"queue": "q", "name": "q", "id": "0000000000ZZZ", "task_id": "0000000000ZZZ"} {
				if other := d.Fields().ByName(name); other != nil && other != fd && other.Kind() == protoreflect.StringKind {
					s.wire, s.json = append(s.wire, delimited(other, []byte(value))...), s.json+fmt.Sprintf(",%q:%q", name, value)
				}
			}
			yield(s)
		}
		format := `%q:%s`
		if fd.IsList() || fd.IsMap() {
			format = `%q:[%s]`
			emit(listShape(fd, 1000))
			emit(listShape(fd, 4*intake.MaxElements))
		}
		switch {
		case fd.Kind() == protoreflect.StringKind:
			emit(shape{name: string(fd.Name()), wire: delimited(fd, []byte(long)), json: fmt.Sprintf(format, fd.Name(), `"`+long+`"`)})
		case fd.Kind() == protoreflect.BytesKind:
			text := `"` + strings.Repeat("A", shapeSize) + `"`
			emit(shape{name: string(fd.Name()), wire: delimited(fd, []byte(long)), json: fmt.Sprintf(format, fd.Name(), text)})
		case fd.Message() != nil && !fd.IsMap() && depth > 0:
			shapesOf(fd.Message(), depth-1, func(s shape) {
				emit(shape{string(fd.Name()) + "." + s.name, delimited(fd, s.wire), fmt.Sprintf(format, fd.Name(), "{"+s.json+"}"), s.elements})
			})
		}
	}
}

func requestShapes(d protoreflect.MessageDescriptor, yield func(shape)) {
	long := strings.Repeat("x", shapeSize)
	unknown := protowire.AppendString(protowire.AppendTag(nil, 9999, protowire.BytesType), long)
	yield(shape{name: "unknown", wire: unknown, json: `"` + long + `":1`})
	depth := 3
	if !suite.Long() {
		depth = 1
	}
	shapesOf(d, depth, yield)
}

// allocated returns the bytes that the process allocates during fn. If that exceeds limit, fn is repeated, because background work
// and empty pools only ever add to the figure.
func allocated(limit int, fn func()) int {
	least := math.MaxInt
	for i := 0; i < 4 && least > limit; i++ {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		fn()
		runtime.ReadMemStats(&after)
		least = min(least, int(after.TotalAlloc-before.TotalAlloc))
	}
	return least
}

func checkCost(t *testing.T, name string, size, elements int, send func()) {
	t.Helper()
	limit := allocatedPerRequest + allocatedPerByte*size + allocatedPerElement*elements
	got := allocated(limit, send)
	if got > limit {
		t.Errorf("%s: a request of %d bytes allocated %d, want at most %d", name, size, got, limit)
	} else if testing.Verbose() {
		t.Logf("%s: size %d, elements %d, allocated %d", name, size, elements, got)
	}
}

// sendRaw sends one encoded message to a method of any kind, and returns the error of its first response.
func sendRaw(ctx context.Context, conn grpc.ClientConnInterface, method string, wire []byte, options ...grpc.CallOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	desc := &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	stream, err := conn.NewStream(ctx, desc, method, append(options, grpc.ForceCodec(rpctest.RawCodec{}))...)
	if err != nil {
		return err
	}
	stream.SendMsg(wire) // RecvMsg reports the status
	stream.CloseSend()
	return stream.RecvMsg(new([]byte))
}

// methodsOf returns a server's methods by their full gRPC names.
func methodsOf(t *testing.T, server *grpc.Server) map[string]protoreflect.MethodDescriptor {
	methods := map[string]protoreflect.MethodDescriptor{}
	for service, info := range server.GetServiceInfo() {
		for _, method := range info.Methods {
			d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + method.Name))
			if err != nil {
				t.Fatal(err)
			}
			methods["/"+service+"/"+method.Name] = d.(protoreflect.MethodDescriptor)
		}
	}
	return methods
}

// route is an HTTP route. Its input is nil if it has no gRPC method.
type route struct {
	method, path string
	input        protoreflect.MessageDescriptor
	hasBody      bool
}

func allRoutes(t *testing.T) (routes []route) {
	var api struct {
		Paths map[string]map[string]struct {
			OperationID string
			RequestBody any
		}
	}
	if err := json.Unmarshal(gateway.OpenAPI3(), &api); err != nil {
		t.Fatal(err)
	}
	parameter := regexp.MustCompile(`\{[^}]*\}`)
	asInShapes := strings.NewReplacer("{name}", "q", "{id}", "0000000000ZZZ", "{task_id}", "0000000000ZZZ") // a conflict is refused early
	for path, methods := range api.Paths {
		for method, op := range methods {
			r := route{method: strings.ToUpper(method), hasBody: op.RequestBody != nil}
			r.path = parameter.ReplaceAllString(asInShapes.Replace(path), "1000000000000")
			if service, name, ok := strings.Cut(strings.TrimRight(op.OperationID, "0123456789"), "_"); ok {
				d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("rowlock.v1." + service + "." + name))
				if err != nil {
					t.Fatal(op.OperationID, err)
				}
				r.input = d.(protoreflect.MethodDescriptor).Input()
			}
			routes = append(routes, r)
		}
	}
	// A fixed order, with the reads before the writes that create tasks, keeps the cost of a route independent of stored data.
	slices.SortFunc(routes, func(a, b route) int { return strings.Compare(a.method+a.path, b.method+b.path) })
	if len(routes) < 80 {
		t.Fatalf("found only %d routes", len(routes))
	}
	return routes
}

// sendHTTP sends a body as curl -d does, and returns the status. It returns 0 if the server closed the connection first.
func (m *member) sendHTTP(method, path, body string) int {
	r, err := http.NewRequestWithContext(m.Life, method, "http://"+m.Server.HTTPAddr()+path, strings.NewReader(body))
	m.Check(err)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	response, err := m.HTTP.Do(r)
	if err != nil {
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}

func withoutCheckpoints(c *rpctest.Config) { c.Node.Checkpoints.Interval = time.Hour }

func TestRequestCostOfEveryRPC(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := start(t, withoutCheckpoints)
		peer := m.Serve(m.server.members)
		methods := methodsOf(t, m.server.grpc)
		maps.Copy(methods, methodsOf(t, m.server.members))
		for _, name := range slices.Sorted(maps.Keys(methods)) {
			conn := m.Conn
			if methods[name].Parent().Name() == "PeerService" {
				conn = peer
			}
			requestShapes(methods[name].Input(), func(s shape) {
				checkCost(t, name+" "+s.name, len(s.wire), s.elements, func() { sendRaw(m.Life, conn, name, s.wire) })
			})
		}
		m.Until("all memory is released", func() bool { return m.Metric("rowlock_api_request_memory_bytes") == 0 })
	})
}

func TestRequestCostOfEveryRoute(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := start(t, withoutCheckpoints)
		form, calls := strings.Repeat("a=1&", shapeSize/4), `{"calls":[`+strings.Repeat("{},", shapeSize/3)+`{}]}`
		covered := map[protoreflect.MessageDescriptor]bool{}
		for _, r := range allRoutes(t) {
			check := func(name, query, body string, elements int) {
				checkCost(t, r.method+" "+r.path+" "+name, len(query)+len(body), elements, func() { m.sendHTTP(r.method, r.path+query, body) })
			}
			check("form", "", form, 0)
			check("query", "?states="+strings.Repeat("1,", 9999)+"1", "", 10_000)
			if r.input == nil {
				check("calls", "", calls, 0)
			} else if r.hasBody && !covered[r.input] {
				covered[r.input] = !suite.Long() // several routes share a message
				requestShapes(r.input, func(s shape) { check(s.name, "", "{"+s.json+"}", s.elements) })
			}
		}
		m.Until("all memory is released", func() bool { return m.Metric("rowlock_api_request_memory_bytes") == 0 })
	})
}

// TestRequestCostOfLargestBatches covers requests that succeed, including their replication and their responses.
func TestRequestCostOfLargestBatches(t *testing.T) {
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := start(t, withoutCheckpoints, withRequestMemory(1<<20))
		labels, labelled := map[string]string{}, 10_000
		if !suite.Long() {
			labelled = 1000
		}
		for i := range message.MaxLabels {
			labels["k"+strconv.Itoa(i)] = "v"
		}
		for name, tasks := range map[string][]*pb.NewTask{
			"tasks":    slices.Repeat([]*pb.NewTask{{Queue: "q"}}, 10_000),
			"labels":   slices.Repeat([]*pb.NewTask{{Queue: "q", Labels: labels}}, labelled),
			"payloads": slices.Repeat([]*pb.NewTask{{Queue: "q", Payload: make([]byte, 255<<10)}}, 16),
		} {
			request := &pb.EnqueueRequest{Tasks: tasks}
			wire, _ := proto.Marshal(request)
			text, _ := protojson.Marshal(request)
			body, elements := string(text), len(tasks)*(1+len(tasks[0].GetLabels()))
			checkCost(t, "gRPC "+name, len(wire), elements, func() {
				if err := sendRaw(m.Life, m.Conn, pb.TaskService_Enqueue_FullMethodName, wire); err != nil {
					t.Error(name, err)
				}
			})
			checkCost(t, "HTTP "+name, len(body), elements, func() {
				if code := m.sendHTTP("POST", "/v1/tasks", body); code != http.StatusOK {
					t.Error(name, code)
				}
			})
		}
	})
}
