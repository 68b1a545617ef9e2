// Run is the program behind `make chaos`; see package chaos.
package main

import (
	"os"

	"github.com/rowlock/rowlock/test/chaos"
)

func main() { os.Exit(chaos.Main()) }
