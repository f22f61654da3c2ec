//go:build !failpoints

package failpoint

// Enabled reports whether this build has failpoints.
const Enabled = false

// Hit marks a place. In this build it does nothing. Any goroutine may call it.
func Hit(Point) {}
