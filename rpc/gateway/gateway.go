// Package gateway maps the API's unary methods to JSON over HTTP. Most of it is generated:
// routes.yaml defines the paths, and openapi.yaml the title and the required request fields.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The server's route table, rpc/internal/routetable, is generated from the OpenAPI description. The
// Register functions serve the same routes with grpc-gateway. They are deprecated, and only the
// server's tests use them, as the reference.
//
// It is a separate package so that the Go SDK, which links rowlockv1, does not link the gateway.
package gateway

import _ "embed" // for OpenAPI

// OpenAPI is the description of the HTTP paths, in OpenAPI 2.0.
//
//go:embed rowlock.swagger.json
var OpenAPI []byte

//go:embed rowlock.openapi.json
var openAPI3 []byte

// OpenAPI3 returns the description in OpenAPI 3.0.
func OpenAPI3() []byte { return openAPI3 }
