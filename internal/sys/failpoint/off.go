//go:build !failpoints

package failpoint

import "time"

// Enabled reports whether this build has failpoints.
const Enabled = false

// Hit marks a place. In this build it does nothing. Any goroutine may call it.
func Hit(Point) {}

// Now is the wall clock. In this build no test can set it.
func Now() time.Time { return time.Now() }
