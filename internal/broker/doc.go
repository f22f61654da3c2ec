// Package broker talks to the local broker: it appends committed batches, reads the
// broker's log, administers its topics and watches its health.
//
// Every connection goes to Config.BootstrapServer, because a broker may advertise any
// address, often the proxy's own.
//
// This package uses franz-go's encoding of requests, but not its client. The client gives
// concurrent raw requests no defined order. It also redials silently, while the applier must see
// that its connection was lost.
//
// This folder may import kafkaconfig, kafkawire, sys.
package broker

// Rules on imports, which treetest checks:
//   - internal/broker must not import github.com/hashicorp/raft*, lockstep/fsm: broker writes what it is given and knows no
//     replication.
//   - internal/broker must not import lockstep/proxy: broker serves the applier, not clients.
