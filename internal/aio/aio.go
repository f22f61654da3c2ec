// Package aio writes to a file durably while no thread waits for the disk.
//
// During a blocking fsync, Go's monitor thread polls every 20 µs. Linux's io_submit(2) returns at
// once, and an eventfd tells Go's poller of the end.
package aio
