package filter

import (
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/functions"
	"cel.dev/cel-go/common/stdlib"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"

	"github.com/rowlock/rowlock/internal/base/zoneinfo"
)

// zoneOptions redefines the standard functions that take a time zone, such as getHours, so that they
// use the same data as schedules. CEL would read the host's files, which a container may lack.
func zoneOptions() ([]cel.EnvOption, error) {
	operands := []*cel.Type{cel.TimestampType, cel.StringType}

	var options []cel.EnvOption
	for _, function := range stdlib.Functions() {
		for _, overload := range function.OverloadDecls() {
			if !slices.Equal(overload.ArgTypes(), operands) {
				continue
			}
			bindings, err := function.Bindings()
			if err != nil {
				return nil, err
			}
			i := slices.IndexFunc(bindings, func(b *functions.Overload) bool { return b.Operator == overload.ID() })
			binding := cel.BinaryBinding(withOwnZones(bindings[i].Binary))
			redefined := cel.MemberOverload(overload.ID(), operands, overload.ResultType(), binding)
			options = append(options, cel.Function(function.Name(), redefined))
		}
	}
	return options, nil
}

// withOwnZones wraps a standard function of a timestamp and a zone. For a named zone, the function
// receives the time that a clock there shows, as a time in UTC.
func withOwnZones(standard functions.BinaryOp) functions.BinaryOp {
	return func(timestamp, zone ref.Val) ref.Val {
		name := string(zone.(types.String))
		if strings.Contains(name, ":") { // an offset, such as +01:00
			return standard(timestamp, zone)
		}
		location, err := zoneinfo.Load(name)
		if err != nil {
			return types.WrapErr(err)
		}

		at := timestamp.(types.Timestamp).Time
		_, offset := at.In(location).Zone()
		shown := at.Add(time.Duration(offset) * time.Second)
		return standard(types.Timestamp{Time: shown}, types.String("UTC"))
	}
}
