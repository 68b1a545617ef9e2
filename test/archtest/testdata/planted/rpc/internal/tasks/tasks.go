// Package tasks is a service that imports another.
package tasks

import _ "m/rpc/internal/queues"
