// Package oidc tests single sign-on against npm's oidc-provider, an independent OpenID Connect implementation. Run it with
// 'make oidc-test'.
//
// This package is not for applications; see docs/reference/go-packages.md.
package oidc
