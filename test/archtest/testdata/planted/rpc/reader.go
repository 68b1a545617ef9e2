package rpc

import "m/task"

// A reader may not hold the machine.
func read(state *task.Machine) {}
