package client

import (
	"testing"
	"testing/synctest"
)

func Bubble(t *testing.T, test func(*testing.T)) { synctest.Test(t, test) }
