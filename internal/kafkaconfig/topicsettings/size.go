package topicsettings

import "strconv"

// Met caps a topic's or broker's size limit at LargestBatch, which gives the limit that applies to a producer.
func (e *Effective) Met(limit string) string {
	if e.exceeds(limit) {
		return strconv.Itoa(e.LargestBatch)
	}
	return limit
}

func (e *Effective) exceeds(limit string) bool {
	n, err := strconv.ParseInt(trim(limit), 10, 64)
	return err == nil && e.LargestBatch > 0 && n > int64(e.LargestBatch)
}
