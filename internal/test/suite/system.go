//go:build system

package suite

const system = true
