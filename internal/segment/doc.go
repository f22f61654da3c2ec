// Package segment is the format of the files in Apache Kafka's log directories: their names, the batches of a segment, its
// indexes, and the producer snapshot. staging uses it to give a broker a new replica as files.
//
// This folder may import broker, kafkaconfig, kafkawire, sys.
package segment
