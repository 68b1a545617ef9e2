package raftfsm

import "m/task"

const levelOwn = 3

func gates(featureLevel int) []bool {
	return []bool{
		featureLevel >= task.LevelOld,
		featureLevel >= levelOwn,
		featureLevel >= 2,
		featureLevel >= task.MinLevel,
		featureLevel >= task.LevelNew,
	}
}
