package client_test

import (
	_ "m/raftfsm"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep(*testing.T) {
	time.Sleep(1)
	<-time.After(1)
}

func pass() {
	<-time.After(1) // fixed wait: a reason does not excuse a wrapper
}

func TestAllowedWaits(t *testing.T) {
	time.Sleep(1) // fixed wait: nothing may happen in this time
	for ; !t.Failed(); <-time.After(1) {
		time.Sleep(1)
	}
	select {
	case <-time.After(1):
	default:
	}
}

func TestSimulatedTime(t *testing.T) {
	synctest.Test(t, func(*testing.T) { time.Sleep(1) })
}

func TestTimeouts(t *testing.T) {
	select {
	case <-time.After(5 * time.Second):
		t.Fatal("too short")
	case <-time.After(30 * time.Second):
		t.Fatal("long enough")
	case <-time.After(time.Millisecond):
		t.Log("no failure")
	}
}

func TestHelperOfAnotherFile(t *testing.T) {
	simulate(t, func(*testing.T) { time.Sleep(1) })
}
