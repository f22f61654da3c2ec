// Package migrate implements lockstep migrate and lockstep leave --keep-this-broker, which put a node in front of a broker that
// systemd runs, and take it away again. Either command may be killed at any point, also by a reboot, and continues when it is
// repeated. A file beside the node's configuration notes the broker's unit and file until the command has finished.
//
// # Migrating
//
// The broker's file decides who gets the clients' port at a boot. Before that file changes, the node's unit is enabled with a
// condition that the file has Lockstep's lines. One rename then moves the broker to loopback and lets the node start. From then on a
// drop-in of the broker's unit, the guard, adds the lines again before each start. The condition is removed at the end.
//
// The node starts before the broker, so a service that is ordered after the broker finds the node. StopNodeBefore stops the node
// between those services and the broker.
//
// A failure or an interrupt is rolled back as long as the stopped node is known to have had no write (package firstwrite). The node
// may have overridden the topics' configs by then, so they are noted before the restart.
//
// # Leaving
//
// Package leaving describes the stages of the nodes. Until the kept node has left, a failure or an interrupt opens the nodes again.
// From then on the command only goes forward. The guard goes and the broker's file changes last, so clients never see fillers.
//
// With Force, the command takes that decision itself, from the state that the node has kept on its broker (package standalone). Both
// forms then do the same: they end the nodes, apply and delete that state, and restart the broker.
package migrate
