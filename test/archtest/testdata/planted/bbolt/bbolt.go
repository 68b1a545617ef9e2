// Package bbolt is a stand-in for the real module.
package bbolt
