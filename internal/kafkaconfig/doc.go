// Package kafkaconfig has the names of Kafka's configs. groupconfig has the defaults and bounds of group configs, and synonyms
// maps configs to the broker settings that supply their defaults. The defaults and bounds of topic configs are in
// proxy/topicsettings, and Lockstep's own settings are in configs.
//
// This folder may import no other.
package kafkaconfig

// Rules on imports, which treetest checks:
//   - internal/kafkaconfig must not import lockstep except lockstep/internal/kafkaconfig: kafkaconfig is a leaf that the proxy and
//     the commands share.
