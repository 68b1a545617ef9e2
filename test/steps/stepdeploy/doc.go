// Package stepdeploy deploys the changes of docs/guides/changing-steps.md to Go and shell workers. It stops an order at each of its points,
// kills the workers, and continues the order with the other version of its handler.
//
// This package is not for applications; see docs/reference/go-packages.md.
package stepdeploy
