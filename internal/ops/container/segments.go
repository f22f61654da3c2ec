package container

import "cmp"

// logDirGroup may write the log directory in Apache's and Confluent's images, and so in a volume that is made from it. In the
// node's image that group may write nothing.
const logDirGroup = "0"

// sharesLogDir reports whether the node writes segment files for a new broker. In other images the volume holds more than the
// log directory.
func (b *Broker) sharesLogDir(f *Fresh) bool {
	return f.Segments && cmp.Or(b.freshImage(f.Image), apache).data == usualData
}

// mountLogDir gives a node its broker's volume. The key is a variable, because an older image ignores that, and because it then
// comes and goes with the mount.
func (s *service) mountLogDir(name string) {
	s.Environment["LOCKSTEP_RECOVERY_WRITE_SEGMENTS"] = new("true")
	s.Environment["LOCKSTEP_BROKER_LOG_DIRS"] = new(usualData) // a broker that does not start cannot name it
	s.GroupAdd = append(s.GroupAdd, logDirGroup)
	s.Volumes = append(s.Volumes, Mount{Type: volume, Source: name, Target: usualData})
}
