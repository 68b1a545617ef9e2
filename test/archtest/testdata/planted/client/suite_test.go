package client_test

import (
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
)

func TestUnmarked(t *testing.T) {
	if !testing.Short() {
		disktest.Small(t, 1)
	}
}

func TestMarked(t *testing.T) {
	suite.System(t)
	disktest.Small(t, 1)
}
