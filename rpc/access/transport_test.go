package access_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// linger is how long an endless stream is read after its first message.
const linger = 10 * time.Millisecond

// transport sends any request of one method, and returns the status code and all response text.
type transport struct {
	name string
	send func(token string, req proto.Message) (codes.Code, string)
}

// transports returns gRPC and every HTTP route of a method.
func (c *cluster) transports(name string, m protoreflect.MethodDescriptor, routes map[string][]string) []transport {
	all := []transport{{name, func(token string, req proto.Message) (codes.Code, string) { return c.sendGRPC(token, name, m, req) }}}
	for _, route := range routes[string(m.Parent().Name()+"_"+m.Name())] {
		all = append(all, transport{route, func(token string, req proto.Message) (codes.Code, string) {
			verb, target, body := encodeHTTP(route, req)
			return c.sendHTTP(token, verb, target, body, m.IsStreamingServer())
		}})
	}
	return all
}

func (c *cluster) sendGRPC(token, name string, m protoreflect.MethodDescriptor, req proto.Message) (codes.Code, string) {
	ctx, cancel := context.WithCancel(c.as(token))
	defer cancel()
	stream := must[grpc.ClientStream](c.t)(c.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name))
	_ = stream.SendMsg(req) // RecvMsg returns the error
	_ = stream.CloseSend()
	for text := ""; ; {
		reply := dynamicpb.NewMessage(m.Output())
		switch err := stream.RecvMsg(reply); {
		case errors.Is(err, io.EOF), status.Code(err) == codes.Canceled:
			return codes.OK, text
		case err != nil:
			return status.Code(err), text + fmt.Sprint(status.Convert(err).Proto())
		case m.IsStreamingServer() && !m.IsStreamingClient():
			time.AfterFunc(linger, cancel)
		}
		text += toJSON(reply)
	}
}

// routes returns the routes of the OpenAPI document by service and method.
func (c *cluster) routes() map[string][]string {
	var api struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	_, text := c.sendHTTP(c.root, http.MethodGet, "/openapi.json", "", false)
	if err := json.Unmarshal([]byte(text), &api); err != nil {
		c.t.Fatal(err)
	}
	routes := map[string][]string{}
	for path, verbs := range api.Paths {
		for verb, operation := range verbs {
			method := strings.TrimRight(operation.OperationID, "0123456789")
			routes[method] = append(routes[method], strings.ToUpper(verb)+" "+path)
			slices.Sort(routes[method])
		}
	}
	return routes
}

func encodeHTTP(route string, req proto.Message) (verb, target, body string) {
	verb, target, _ = strings.Cut(route, " ")
	var fields map[string]any
	_ = json.Unmarshal([]byte(toJSON(req)), &fields)
	query := url.Values{}
	for name, value := range fields {
		values, ok := value.([]any)
		if !ok {
			values = []any{value}
		}
		for _, v := range values {
			query.Add(name, fmt.Sprint(v))
		}
		if strings.Contains(target, "{"+name+"}") {
			target = strings.Replace(target, "{"+name+"}", url.PathEscape(strings.Join(query[name], ",")), 1)
			delete(fields, name)
			query.Del(name)
		}
	}
	if verb == http.MethodGet || verb == http.MethodDelete {
		return verb, target + "?" + query.Encode(), ""
	}
	encoded, _ := json.Marshal(fields)
	return verb, target, string(encoded)
}

func (c *cluster) sendHTTP(token, verb, target, body string, endless bool) (codes.Code, string) {
	ctx, cancel := context.WithCancel(c.as(""))
	defer cancel()
	req := must[*http.Request](c.t)(http.NewRequestWithContext(ctx, verb, "http://"+c.api.HTTPAddr()+target, strings.NewReader(body)))
	req.Header.Set("Authorization", "Bearer "+token)
	reply := must[*http.Response](c.t)(c.http.Do(req))
	defer reply.Body.Close()
	reader := bufio.NewReader(reply.Body)
	if _, err := reader.Peek(1); err == nil && endless {
		time.AfterFunc(linger, cancel)
	}
	text, _ := io.ReadAll(reader)
	code, ok := map[int]codes.Code{
		200: codes.OK, 400: codes.InvalidArgument, 401: codes.Unauthenticated, 403: codes.PermissionDenied, 500: codes.Internal,
	}[reply.StatusCode]
	if !ok {
		code = codes.FailedPrecondition
	}
	return code, string(text)
}
