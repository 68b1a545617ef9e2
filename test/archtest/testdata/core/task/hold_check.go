package task

func recount() {}
