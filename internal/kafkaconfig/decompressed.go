package kafkaconfig

// MaxDecompressedBytes is Kafka 4.4's limit on one record of a compressed batch, as a config of topics and of brokers. A broker
// would refuse a committed batch for it, so the nodes lift it.
const MaxDecompressedBytes = "max.decompressed.message.bytes"

// NoDecompressedLimit is the default and the highest value of MaxDecompressedBytes.
const NoDecompressedLimit = "2147483639"
