package relay_test

import _ "modernc.org/sqlite"

func Example_withDriver() {
	Example()
	// Output: receipt {"order":4711}
}
