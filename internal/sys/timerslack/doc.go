// Package timerslack lets Linux end the sleeps of this process a little late, so that it wakes up less often.
//
// Whenever a goroutine works, the monitor thread of Go's runtime polls every 20 µs plus the slack. With the default slack of 50 µs
// that is half of a node's context switches under a light load. What arrives from a socket or a disk wakes the node as before.
package timerslack
