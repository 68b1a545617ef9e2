package process

import "syscall"

// attributes makes the kernel kill the process when its parent exits.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
