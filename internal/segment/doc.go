// Package segment implements the format of the files in Apache Kafka's log directories: their names, the batches of a segment,
// its indexes, and the producer snapshot. Package staging uses it to give a broker a new replica as files.
//
// The command lockstep leave --log-dir uses the same format.
//
// Kafka checks nothing when it loads such files, so each must be complete and correct:
//
//   - Without .index and .timeindex, Kafka reads the whole segment, and creates no other topic meanwhile.
//   - The .txnindex names the aborted transactions.
//   - The .snapshot at the log end offset has the open transactions, the markers' coordinator epochs and each producer's
//     sequence. With indexes but no snapshot, Kafka assumes that there are no producers.
//   - A .snapshot at each base offset lets Kafka recover the last segment after a crash without reading the earlier ones.
//   - An empty first .log preserves a log start offset that is 2^31 or more below the first batch. Its modification time is
//     before 1970, because Kafka takes that time for the segment's highest timestamp, and a lookup by time would otherwise end
//     there.
//
// This folder may import broker, kafkaconfig, kafkawire, sys.
package segment
