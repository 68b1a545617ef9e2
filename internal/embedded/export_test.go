package embedded

import "context"

// FieldNames is fieldNames.
var FieldNames = fieldNames

// OpenSupporting is Open for a version whose highest feature level is level.
func OpenSupporting(ctx context.Context, c Config, level uint32) (*Server, error) {
	return open(ctx, settings{Config: c, supportedLevel: level})
}
