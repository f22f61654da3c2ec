// Package container reads a broker that runs in a container, from a Compose file or from the output of docker inspect. It writes
// the Compose files that put a node in front of the broker, and the scripts move.sh (migrate) and exchange.sh (replace the broker).
//
// The first broker is the user's existing broker, and the first machine is the one on which it runs. To exchange that broker is to replace
// it with an empty Kafka, which the node then fills. The override is the Compose file that move.sh adds to the user's project. The engine
// is the Docker daemon. docs/start/compose.md describes what users see.
//
// # Reading a broker
//
// A Compose project is loaded as docker compose loads it. The engine adds how the project was started, the image's command and
// variables, the anonymous volumes, and the settings file of the running Kafka. Without the engine (--offline), an image is
// recognized by its name, and an unknown image is treated as Apache's. move.sh therefore compares the running container with the
// generated files before it stops anything. A container started with docker run gets a standalone Compose file.
//
// # Settings and secrets
//
// The first broker gets its new settings in the way that its image supports (images.go): as variables, as --override arguments,
// or through a patched copy of kafka-server-start.sh. Passwords never appear on a command line. Kafka reads them from a file,
// and move.sh makes Kafka's user the owner of that file. The override may hold passwords, so it is added to .git/info/exclude.
//
// New brokers run apache/kafka in KRaft mode, with the first broker's settings, heap size and JAAS file. --broker-image selects
// another image of Apache, Confluent or Bitnami. If it is the first broker's image, the new brokers also get the first broker's
// other variables and mounted files.
//
// # Networking
//
// The broker's service keeps its name, its networks and its health check. A TCP relay in its container forwards its old ports to
// the node, which takes over the published ports and shares the broker's names. With network_mode: host there is no relay, and
// the broker listens on loopback. On the other machines, the first broker's names are aliases of the node.
//
// The node and the broker share no network namespace: a restart of the namespace's owner would disconnect the other container,
// and after a reboot Docker starts them in any order. The broker's service depends on the node's, unless the broker has a static
// address in an external network (see mustStartFirst).
//
// If the broker advertised its container's name, the node gets the machine's name as an alias, so that containers reach the local
// node directly. The node gets no alias in an external network, with --offline, if a service's variables or command mention that
// name, or if the published port differs from the container's port. A firewall must then let containers reach the published port.
//
// # Updates
//
// lockstep init update regenerates the override from the project's current files. It picks up changes to the broker's image,
// command, networks, profiles, other ports, controller and super.users. The user's additions to the override are kept, except in:
//
//   - the broker's entrypoint, command, depends_on, restart, network_mode, networks, ports and extra_hosts
//   - the node's entrypoint, depends_on, profiles and networks, apart from static addresses
package container
