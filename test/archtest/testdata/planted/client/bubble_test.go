package client_test

import (
	"testing"
	"testing/synctest"
)

func simulate(t *testing.T, test func(*testing.T)) { bubble(t, test) }

func bubble(t *testing.T, test func(*testing.T)) { synctest.Test(t, test) }
