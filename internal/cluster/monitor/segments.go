package monitor

// SegmentsReport says whether a node writes new replicas as segment files. A witness and an older build have none.
type SegmentsReport struct {
	Enabled bool   `json:"enabled"` // recovery.write_segments
	Usable  bool   `json:"usable"`
	Reason  string `json:"reason,omitempty"` // why not; empty while the broker is examined
	Loads   int64  `json:"loads"`            // topics, since the process began

	// What is left of the node's copies and its restore takes about this long in each way.
	ProduceSeconds  float64 `json:"seconds_by_produce,omitempty"`
	SegmentsSeconds float64 `json:"seconds_as_segments,omitempty"`
}

// Expected reports whether nothing is known that keeps the node from writing its next replica as files. r may be nil.
func (r *SegmentsReport) Expected() bool { return r != nil && r.Enabled && r.Reason == "" }
