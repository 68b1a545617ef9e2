package metrics

import "github.com/prometheus/client_golang/prometheus"

// Set is a list of collectors that are registered together.
type Set []prometheus.Collector

// Register registers all collectors, unless r is nil. After an error, none remains registered.
func (s Set) Register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	for i, c := range s {
		if err := r.Register(c); err != nil {
			s[:i].Unregister(r)
			return err
		}
	}
	return nil
}

// Unregister undoes Register.
func (s Set) Unregister(r prometheus.Registerer) {
	if r == nil {
		return
	}
	for _, c := range s {
		r.Unregister(c)
	}
}
