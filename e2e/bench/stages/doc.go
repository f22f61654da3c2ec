// Package stages divides the time of single records, from producer to consumer, by the execution traces of the nodes.
//
// The nodes' marks (internal/sys/tracemark) and the clients' times cut a record's way into stages. Each stage is then read backwards
// from its end: the goroutine ran or made system calls, before that it waited for a processor, and before that another goroutine
// woke it. If the poller or a timer woke it instead, the rest of the stage is what it waited for, usually a socket.
//
// All processes must share one clock.
package stages
