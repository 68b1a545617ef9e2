// Package scaler implements KEDA's external scaler protocol, which scales workers by the number of
// running and runnable tasks.
package scaler
