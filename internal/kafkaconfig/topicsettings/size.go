package topicsettings

import "strconv"

// Met returns the size limit in effect for a producer, given a topic's or a broker's limit.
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
