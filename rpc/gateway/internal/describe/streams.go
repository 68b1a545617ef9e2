package describe

// signIn adds the browser sign-in paths. They set cookies, so they do not map directly to gRPC
// methods.
func signIn(paths object) {
	texts := func(names ...string) object {
		properties := object{}
		for _, name := range names {
			properties[name] = object{"type": "string"}
		}
		return object{"type": "object", "properties": properties}
	}
	call := func(id, summary string, request, response object) object {
		out := object{
			"operationId": id, "summary": summary, "tags": []any{"AccessService"},
			"responses": object{
				"200":     object{"description": "A successful response.", "content": content(response)},
				"default": object{"description": "An error.", "content": content(object{"$ref": "#/components/schemas/Error"})},
			},
		}
		if request != nil {
			out["requestBody"] = object{"required": true, "content": content(request)}
		}
		return out
	}
	begin := texts("address", "issuer")
	members(begin["properties"])["silent"] = object{"type": "boolean"}
	issuers := texts("issuer")
	members(issuers["properties"])["issuers"] = object{"type": "array", "items": object{"type": "string"}}
	paths["/v1/sign-in"] = object{
		"get": call("GetIssuer", "GetIssuer returns the OIDC issuers that support sign-in, and the first of them. "+
			"It is empty if sign-in is disabled.", nil, issuers),
		"post": call("BeginSignIn", "BeginSignIn returns the issuer URL to which a browser at the given address is redirected. "+
			"The default is the first issuer.", begin, texts("address")),
	}
	paths["/v1/session"] = object{
		"post": call("OpenSession", "OpenSession exchanges the issuer's authorization response "+
			"for a session cookie.", texts("address", "code", "state"), texts("name")),
		"delete": call("CloseSession", "CloseSession ends the session "+
			"identified by the cookie.", texts("address"), object{"type": "object"}),
	}
}

// streams adds the paths that respond with server-sent events, which only OpenAPI 3 can describe.
func streams(paths object) {
	described := func(id, summary, tag string) object {
		return object{
			"operationId": id, "summary": summary, "tags": []any{tag},
			"responses": object{
				"200": object{"description": "A stream of server-sent events that lasts until the " +
					"client disconnects.", "content": object{"text/event-stream": object{"schema": object{"type": "string"}}}},
				"default": object{"description": "An error.", "content": content(object{"$ref": "#/components/schemas/Error"})},
			},
		}
	}
	live := described("Live", "Live streams the responses to read-only requests: immediately, and again when a response changes, "+
		"at most once a second. Each event is named answer, and its data is an object with the request's index (call), "+
		"the status and the response (answer).", "WatchService")
	live["requestBody"] = object{"required": true, "content": content(object{
		"type": "object", "required": []any{"calls"},
		"properties": object{"calls": object{"type": "array", "minItems": 1, "maxItems": 50, "items": object{
			"type": "object", "required": []any{"path"},
			"properties": object{
				"path": object{"type": "string", "description": "The path and query of a GET request after /v1/, such as queues?limit=10."},
				"body": object{"type": "object", "description": "The body for operations:count, the only supported POST request."},
			},
		}}},
	})}
	watch := described("WatchService_Watch", "Watch streams task events. "+
		"The query parameters are the fields of WatchRequest.", "WatchService")
	many := func(name, description string) object {
		p := parameter(name, "array", description)
		p["style"] = "form"
		p["explode"] = true
		members(p["schema"])["items"] = object{"type": "string"}
		return p
	}
	watch["parameters"] = []any{
		many("ids", "Filter by task IDs, up to 1,000."),
		parameter("queue", "string", "Filter by queue."),
		parameter("kind", "string", "Filter by task kind."),
		many("states", "Only include transitions to these states."),
		parameter("after", "string", "The position to resume after. Empty starts now; "+
			"oldest starts at the oldest event that this member has retained."),
		parameter("progress", "boolean", "Include progress events."),
		parameter("heartbeat_seconds", "number", "The interval at which the position is sent when there are no events, "+
			"1 to 60. The default is 5."),
	}
	signIn(paths)
	paths["/v1/live"] = object{"post": live}
	paths["/v1/events"] = object{"get": watch}
}

func parameter(name, kind, description string) object {
	return object{"name": name, "in": "query", "description": description, "schema": object{"type": kind}}
}
