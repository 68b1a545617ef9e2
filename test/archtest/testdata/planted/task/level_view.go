package task

func query(level int) bool { return level >= LevelOld }
