// Package integrations tests the examples of the guides to filters, bulk operations and payload encryption.
package integrations
