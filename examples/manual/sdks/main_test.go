package main

import (
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func TestTheProgramGreetsAda(t *testing.T) {
	t.Setenv("ROWLOCK_ADDR", fixture.Server(t).Addr)
	main()

	c, err := client.FromEnv()
	fixture.Check(t, err)
	defer c.Close()
	got, err := client.Result[string](t.Context(), c, "0000000000001") // a development server counts from 1
	fixture.Check(t, err)
	if want := "Hello Ada"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
