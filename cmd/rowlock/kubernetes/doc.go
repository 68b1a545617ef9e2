// Package kubernetes implements 'rowlock kubernetes', which the Helm chart's Jobs run to generate
// credentials. The chart therefore renders no random values. Every step can be repeated, so a Job
// that fails at any point completes when it is restarted.
//
// This package is not for applications; see docs/reference/go-packages.md.
package kubernetes
