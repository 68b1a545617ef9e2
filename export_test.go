package rowlock

// FieldNames is fieldNames.
var FieldNames = fieldNames

// Supporting returns c for a version whose highest feature level is level.
func (c Config) Supporting(level uint32) Config {
	c.supportedLevel = level
	return c
}
