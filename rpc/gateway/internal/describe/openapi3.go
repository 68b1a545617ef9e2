// Package describe builds the OpenAPI 3 description of the HTTP API. It runs in `make generate`,
// and the server embeds the result.
package describe

import (
	"encoding/json"
	"fmt"

	"github.com/getkin/kin-openapi/openapi2"
	"github.com/getkin/kin-openapi/openapi2conv"
)

type object = map[string]any

// OpenAPI3 converts the generated Swagger 2 description, and adds what the generator does not know:
// errors, authentication, the routes without a gRPC method, the fields that every response has, and
// those that are nullable.
func OpenAPI3(swagger []byte) ([]byte, error) {
	api, err := convert(swagger)
	if err != nil {
		return nil, fmt.Errorf("convert to OpenAPI 3: %w", err)
	}
	for _, methods := range members(api["paths"]) {
		for _, operation := range members(methods) {
			delete(members(members(operation)["requestBody"]), "x-originalParamName")
			members(members(operation)["responses"])["default"] = object{
				"description": "An error.", "content": content(object{"$ref": "#/components/schemas/Error"}),
			}
		}
	}
	streams(members(api["paths"]))
	components := members(api["components"])
	markNullable(members(components["schemas"]))
	requireResponseFields(members(components["schemas"]))
	members(components["schemas"])["Error"] = errorSchema
	components["securitySchemes"] = object{"token": object{"type": "http", "scheme": "bearer"}}
	api["security"] = []any{object{}, object{"token": []any{}}} // the token is optional
	text, err := json.MarshalIndent(api, "", "  ")
	return append(text, '\n'), err
}

func convert(swagger []byte) (api object, err error) {
	var version2 openapi2.T
	if err := json.Unmarshal(swagger, &version2); err != nil {
		return nil, err
	}
	version3, err := openapi2conv.ToV3(&version2)
	if err != nil {
		return nil, err
	}
	text, err := json.Marshal(version3)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &api)
	return api, err
}

// errorSchema describes the body of every response whose status is not 2xx. The generator does not
// know this type.
var errorSchema = object{
	"type": "object", "required": []any{"code", "status", "message"},
	"properties": object{
		"code":    object{"type": "integer", "description": "The number of the gRPC status."},
		"status":  object{"type": "string", "description": "The name of the gRPC status."},
		"message": object{"type": "string", "description": "For people."},
		"reason":  object{"type": "string", "description": "For programs."},
		"details": object{"type": "object", "additionalProperties": object{"type": "string"}},
	},
}

func members(v any) object {
	o, _ := v.(object)
	return o
}

func content(schema any) object { return object{"application/json": object{"schema": schema}} }
