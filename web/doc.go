// Package web is the dashboard, a single-page application that uses only the public HTTP API. src
// has the TypeScript source. dist has the output of `make web`, and is committed so that `go
// install` does not need npm.
//
//	src/app.tsx       the layout and the list of pages
//	src/pages         one file per page
//	src/ui            shared components
//	src/live.ts       requests that refresh while a page is visible
//	src/api.ts        requests, errors and the token
//
// This package is not for applications; see docs/reference/go-packages.md.
package web
