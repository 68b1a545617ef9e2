package heap

type Ordered interface{ Before() bool }
