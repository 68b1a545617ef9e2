package task

import (
	"errors"
	"fmt"
)

// ErrNewerLevel refuses a state or entry that requires a feature level that this version does not
// support.
var ErrNewerLevel = errors.New("written by a newer version")

// FeatureLevel returns the cluster's feature level, which all members support. It never decreases.
func (m *Machine) FeatureLevel() uint32 { return m.level }

func (*RaiseFeatureLevel) opcode() opcode    { return opRaiseFeatureLevel }
func (*RaiseFeatureLevel) level() uint32     { return BaseLevel }
func (*RaiseFeatureLevel) creates() creation { return creation{} }
func (*RaiseFeatureLevel) needs(*needWalk)   {}

func (c *RaiseFeatureLevel) apply(m *Machine) Result {
	if c.Level < m.level {
		return Result{Code: Invalid}
	}
	was := m.level
	m.level = c.Level
	if was < LevelFeatures && m.level >= LevelFeatures {
		m.enableFairKeys()
	}
	if was < LevelCorrected && m.level >= LevelCorrected {
		m.wakeStartable()
		m.protectUniqueWindows()
	}
	if (was < LevelScheduleHealth && m.level >= LevelScheduleHealth) || (was < levelGrownRuns && m.level >= levelGrownRuns) {
		m.endStaleRuns()
	}
	if was < LevelQuotas && m.level >= LevelQuotas {
		m.resumeQuotas()
	}
	if was < levelMarks {
		m.markNextEvent()
	}
	if was < levelIsolation && m.level >= levelIsolation {
		m.announceUnisolated()
	}
	if was < levelCutErrors && m.level >= levelCutErrors {
		m.cutsAfter = m.now
	}
	return Result{}
}

// admitLevels refuses an entry that raises the feature level above the supported level, before any
// of its commands is applied.
func (m *Machine) admitLevels(cs []Command) error {
	for _, c := range cs {
		if c, ok := Inner(c).(*RaiseFeatureLevel); ok {
			if err := m.admitLevel(c.Level); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *Machine) admitLevel(level uint32) error {
	if level <= m.supported {
		return nil
	}
	return fmt.Errorf("%w: the cluster is at feature level %d, and this version supports up to %d: run a version that supports it",
		ErrNewerLevel, level, m.supported)
}
