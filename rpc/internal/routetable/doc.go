// Package routetable lists the HTTP routes of the API's unary methods. 'make generate' writes the list from the OpenAPI description in
// rpc/gateway, so that a server does not parse the description.
package routetable

// A Route maps an HTTP method and a path to a gRPC method.
type Route struct {
	HTTPMethod string
	Path       string // such as /v1/tasks/{id}:explain
	Service    string // the full name
	Method     string
	Body       bool // whether the fields that are not in the path are in the body instead of the query
}
