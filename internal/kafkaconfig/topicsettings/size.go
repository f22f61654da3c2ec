package topicsettings

import "strconv"

// Met returns the size limit that a producer meets where a topic or a broker has this one.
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
