package kafkawire

import "encoding/binary"

// SetEpochs sets the leader epoch of every batch in a partition's records; −1 stands for none. The
// checksum does not cover that field. Older formats than batches have their checksum in its place, and
// stay as they are.
//
// Each broker writes its own epoch there, and raises it at every restart. Clients compare positions by epoch first. After a
// failover to a broker with a lower epoch, librdkafka would treat new records as old and stop committing offsets; so would
// franz-go with AutoCommitMarks. Callers pass 0 rather than −1, because running consumers have seen 0 from older versions. A
// partition adopted from a standalone broker keeps that broker's epoch.
func SetEpochs(records []byte, epoch int32) {
	for {
		setEpoch(records, epoch)
		size := batchSize(records, len(records))
		if size == 0 {
			return
		}
		records = records[size:]
	}
}

// setEpoch changes the first batch, which may be incomplete.
func setEpoch(records []byte, epoch int32) {
	if len(records) > offMagic && records[offMagic] == 2 {
		binary.BigEndian.PutUint32(records[offLeaderEpoch:], uint32(epoch))
	}
}

// batchSize returns the size of the first batch in a records field, or 0 if the batch is incomplete or invalid. start holds the
// first bytes of the field, and records is the field's total length.
func batchSize(start []byte, records int) int {
	if len(start) < BatchHeaderLen || start[offMagic] != 2 {
		return 0
	}
	size := batchPrefixLen + int64(binary.BigEndian.Uint32(start[offLength:]))
	if size < BatchHeaderLen || size > int64(records) {
		return 0
	}
	return int(size)
}
