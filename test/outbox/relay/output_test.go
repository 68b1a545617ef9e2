package relay_test

import _ "modernc.org/sqlite"

func Example_withDriver() {
	Example()
	// Output: receipt for order 4711
}
