// Package externalscaler has the generated code of KEDA's external scaler protocol.
//
// This package is not for applications; see docs/reference/go-packages.md.
package externalscaler
