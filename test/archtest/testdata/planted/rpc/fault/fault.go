// Package fault imports what the SDK must not link.
package fault

import _ "m/raftfsm"
