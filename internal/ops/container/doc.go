// Package container reads a broker that runs in a container, from a Compose file or from the output of docker inspect. It writes
// the Compose files that put a node in front of the broker, and the scripts move.sh and exchange.sh.
//
// # What is read
//
// A Compose project is read as docker compose reads it, with .env, env_file, include, extends and overrides. The engine adds how
// the project was started, the image's command and variables, the anonymous volumes, and the settings file of the running Kafka.
// Without the engine (--offline, or a user who may not run docker), an image is known only by its name, and an unknown image is
// treated as Apache's. move.sh therefore checks the running container against the written files before it stops anything.
//
// A docker run container gets a whole Compose file, compose.lockstep.yaml, with its variables, mounts, networks, hosts, health
// check, memory limit, ulimits and logging. The user makes later changes in that file.
//
// # Settings and secrets
//
// The first broker gets its new settings in the way that its image supports (images.go): as variables, as --override arguments,
// or through a patched copy of kafka-server-start.sh. Passwords never appear on a command line. Kafka reads them from a file,
// which move.sh gives to the user of the running Kafka. The node runs with the group 65532, which may read the node's secrets.
// Compose files may hold passwords, so the override is added to .git/info/exclude.
//
// New brokers run apache/kafka in KRaft mode, with the first broker's settings, heap size and JAAS file. --broker-image selects
// another image of Apache, Confluent or Bitnami. If that is the first broker's image, the new brokers also get its other
// variables and mounted files. A node writes segment files into a new broker's volume only with the images of Apache and
// Confluent.
//
// # Networking
//
// The broker's service keeps its name, its networks and its health check. A TCP relay in its container forwards its old ports to
// the node, which takes over the published ports and shares the broker's names. With network_mode: host there is no relay, and
// the broker moves to loopback. On the other machines, the node has the first broker's names in the network lockstep_default.
//
// The node and the broker share no network namespace: a restart of the namespace's owner would disconnect the other container,
// and after a reboot Docker starts them in any order. The broker depends on the node's start, and gets the restart policy
// unless-stopped if it had none. The exception is a broker with a static address in an external network: it starts first, so
// docker compose up must name both services. In a network with static addresses, the node gets the highest free address.
//
// If the broker advertised its container's name, the node gets the machine's name as an alias, so that containers reach the local
// node directly. The node gets no alias in an external network, with --offline, if a service's variables or command mention that
// name, or if the published port differs from the container's port. A firewall must then let containers reach the published port.
//
// A listener that was published on a private address also admits private addresses. Restricted listeners are published for IPv4
// only.
//
// While the first broker is down, its node forwards the bootstrap connections that need a login or an authorizer to another node
// (broker.forward_clients). That node does not see the client's address, so a forwarded connection ends after 4 s. With TLS,
// forwarding needs the broker's old names in every node's certificate, and machine names that contain a dot.
//
// # Updates
//
// lockstep init update rewrites the override from the project's current files, and keeps the earlier versions with the suffixes
// .before-lockstep, .before-lockstep.2 and so on. COMPOSE_FILE, COMPOSE_PROJECT_NAME and COMPOSE_ENV_FILES stand for Compose's
// flags. The update follows changes to the broker's image, command, networks, profiles, other ports, controller and super.users.
// The user's additions to the override are kept, except in these keys:
//
//   - the broker's entrypoint, command, depends_on, restart, network_mode, networks, ports and extra_hosts
//   - the node's entrypoint, depends_on, profiles and networks, apart from static addresses
package container
