// Package clienttest links Raft through a package that it may import.
package clienttest

import _ "m/rpc/fault"
