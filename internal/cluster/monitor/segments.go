package monitor

// SegmentsReport says whether a node writes new replicas as segment files. A witness has none.
type SegmentsReport struct {
	Enabled bool `json:"enabled"` // true if recovery.write_segments allows it
	Usable  bool `json:"usable"`  // true if the node can write segment files
	// Reason is why the node cannot write segment files. It is absent while the broker is being tested.
	Reason string `json:"reason,omitempty"`
	Loads  int64  `json:"loads"` // the number of topics loaded from segment files

	// ProduceSeconds is the estimated time for the node's remaining copies and restore with Produce requests.
	ProduceSeconds float64 `json:"seconds_by_produce,omitempty"`
	// SegmentsSeconds is the estimated time for the node's remaining copies and restore with segment files.
	SegmentsSeconds float64 `json:"seconds_as_segments,omitempty"`
}

// Expected reports whether the node is expected to write its next replica as segment files. r may be nil.
func (r *SegmentsReport) Expected() bool { return r != nil && r.Enabled && r.Reason == "" }
