package configs

// What a node keeps open apart from its clients' connections, at most.
const (
	// The standard streams, listeners, stores, its own connections to the broker and to a backup's store, lookups, and the files
	// of copies and snapshots.
	ownFiles = 128
	// The internode port's connections in their handshake (transport, maxHandshakes).
	handshakeFiles = 128
	// A Raft group's stores, its connections to the broker, and the segments that it closed by age before they were full.
	groupFiles = 32
	// A Raft group's streams with one peer, in both directions.
	streamFiles = 10
	// An accepted connection, and the one to the broker that it may cause.
	filesPerConnection = 2
)

// FileShares divides the limit of open files, so that nobody who connects can take a file that the node needs.
type FileShares struct {
	Clients int // connections to all listeners; at most limits.max_connections
	Admin   int // connections to the admin port
}

// ShareFiles divides a limit of open files.
func (c Config) ShareFiles(limit uint64) FileShares {
	files := int(min(limit, 1<<30))
	admin := clamp(files/32, 16, 256)

	// A limit below the node's worst case still leaves a quarter to clients: few logs ever reach their limit.
	left := max(files-c.reservedFiles()-admin*filesPerConnection, files/4)

	return FileShares{Clients: clamp(left/filesPerConnection, 1, c.Limits.MaxConnections), Admin: admin}
}

// FilesNeeded returns a limit of open files that is enough for limits.max_connections.
func (c Config) FilesNeeded() int {
	return c.reservedFiles() + (c.ShareFiles(1<<30).Admin+c.Limits.MaxConnections)*filesPerConnection
}

// reservedFiles counts the node itself among its peers, which leaves room for one that joins.
func (c Config) reservedFiles() int {
	files := ownFiles + handshakeFiles + c.Raft.Groups*(groupFiles+len(c.Raft.Peers)*streamFiles)
	if c.Raft.LogStore == LogStoreWAL { // each segment stays open, for the log and for the check that it is still in place
		files += 2 * int(c.Raft.Log.LogLimitBytes/max(1, c.Raft.Log.SegmentBytes))
	}
	return files
}
