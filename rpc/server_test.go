package rpc

import "testing"

func TestInvalidConfigIsRejected(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		good := m.server.cfg
		good.Registerer, good.APIAddr, good.HTTPAddr = nil, "127.0.0.1:0", "127.0.0.1:0"
		for name, spoil := range map[string]func(*Config){
			"no node":      func(c *Config) { c.Node = nil },
			"no logger":    func(c *Config) { c.Logger = nil },
			"bad address":  func(c *Config) { c.APIAddr = "nowhere" },
			"port in use":  func(c *Config) { c.HTTPAddr = m.Server.HTTPAddr() },
			"same metrics": func(c *Config) { c.Registerer = m.Registry },
		} {
			c := good
			spoil(&c)
			if s, err := New(c); err == nil {
				t.Errorf("%s: accepted", name)
				_ = s.close()
			}
		}
	})
}

// A second server starts in the same process while the first serves requests. This test is meant for the race detector.
func TestSecondServerStartsWithoutRace(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		started := make(chan struct{})
		go func() {
			defer close(started)
			c := m.server.cfg
			c.Registerer, c.APIAddr, c.HTTPAddr = nil, "127.0.0.1:0", "127.0.0.1:0"
			second, err := New(c)
			if err != nil {
				t.Error(err)
				return
			}
			_ = second.close() // release its listeners
		}()
		m.JSON("GET", "/v1/tasks?limit=1", "")
		<-started
		m.JSON("GET", "/v1/tasks?limit=1", "")
	})
}
