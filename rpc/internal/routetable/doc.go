// Package routetable lists the HTTP routes of the API's unary methods. 'make generate' writes the
// list from the OpenAPI description in rpc/gateway, so that a server does not parse the
// description.
package routetable

// A Route maps an HTTP method and a path to a gRPC method.
type Route struct {
	HTTPMethod string
	Path       string // such as /v1/tasks/{id}:explain
	Service    string // the full name
	Method     string
	Body       bool // whether the fields that are not in the path are in the body instead of the query
}

// Destructive reports whether the route would do more than was asked if it ignored a filter or a
// dry run. Such a route refuses every unknown name that has a value. The OpenAPI description does
// not say which methods these are, so a new one must be added here.
func (r Route) Destructive() bool {
	switch r.Method {
	case "BackfillSchedule",
		"DeleteAlert",
		"DeleteQueue",
		"DeleteQuota",
		"DeleteSchedule",
		"DeleteTasks",
		"PurgeQueue",
		"RemoveMember",
		"RevokeToken",
		"StartOperation":
		return true
	}
	return false
}
