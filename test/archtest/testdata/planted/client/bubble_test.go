package client_test

import (
	"m/client"
	"testing"
)

func simulate(t *testing.T, test func(*testing.T)) { client.Bubble(t, test) }
