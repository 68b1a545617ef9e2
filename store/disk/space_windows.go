package disk

import "errors"

// Space returns [errors.ErrUnsupported], because no server runs on Windows.
func Space(string) (free, total uint64, err error) { return 0, 0, errors.ErrUnsupported }
