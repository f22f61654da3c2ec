// Package format defines the backup's format: object names, the content of a restore point, and encryption.
//
// Each restore point ("point") is stored as one object. Its name has its own id and that of its parent, the previous point, and no name
// is written twice. Its header has the changes to the parent's metadata, and its frames have Kafka record batches. The header and each
// frame are compressed and authenticated separately, and are bound to their object and position, so none can be replaced unnoticed.
//
// Every later release must read version 1, which docs/internals/backup.md specifies.
package format

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// SnapshotEvery is the number of points from one header with the whole State to the next, starting with a generation's first point.
const SnapshotEvery = 360

const timeLayout = "20060102T150405.000Z"

// Generation identifies a full copy and the points that follow it. They share a folder inside the cluster's folder.
type Generation struct {
	ClusterFolder string // see the function ClusterFolder and ForkSuffix
	Number        int    // increases with each generation, independently of clocks
	BeganMs       int64
	ID            uint64 // random
}

// ClusterFolder names a cluster's folder. The random seed tells apart clusters that were created with the same id.
func ClusterFolder(clusterID string, seed uint64) string {
	return fmt.Sprintf("%s-%016x", clusterID, seed)
}

// ForkSuffix returns the suffix that gives a recovered or cloned cluster a new folder. kind is "recovered" or "copy".
func ForkSuffix(kind string) string { return fmt.Sprintf(".%s-%016x", kind, NewID()) }

var forkPattern = regexp.MustCompile(`\.(recovered|copy)-[0-9a-f]{16}$`)

// Origin returns a folder's name without its ForkSuffix.
func Origin(folder string) string { return forkPattern.ReplaceAllString(folder, "") }

// ClusterID returns the cluster.id in a folder's name.
func ClusterID(folder string) string {
	origin := Origin(folder)
	return origin[:max(0, strings.LastIndexByte(origin, '-'))]
}

func (g Generation) String() string {
	return fmt.Sprintf("%s/%06d-%s-%012x", g.ClusterFolder, g.Number, formatTime(g.BeganMs), g.ID)
}

// Name is the name of an object, which holds one restore point. The names alone show which earlier objects a point needs, so a
// reader does not have to open the objects one by one to find them.
type Name struct {
	Generation   *Generation
	Number       int64 // starts at 1; the parent's number is one less
	TimeMs       int64
	ID, ParentID uint64 // random, so that no name is ever used twice
	Complete     bool   // every partition is stored up to its log end, so all topics can be restored
}

// Next returns a name for the child of this object. Call it on a Name with Number 0 to get a generation's first name.
func (n Name) Next(at time.Time, complete bool) Name {
	return Name{n.Generation, n.Number + 1, at.UnixMilli(), NewID(), n.ID, complete}
}

// NewID returns 48 random bits.
func NewID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[2:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// IsSnapshot reports whether the header has the whole State instead of a delta. It says nothing about batches; see Complete.
func (n Name) IsSnapshot() bool { return n.Number%SnapshotEvery == 1 }

// Time returns when the point was taken.
func (n Name) Time() time.Time { return time.UnixMilli(n.TimeMs).UTC() }

func (n Name) String() string {
	kind := "partial"
	if n.Complete {
		kind = "complete"
	}
	return fmt.Sprintf("%s/%010d-%s-%012x-%012x.%s", n.Generation, n.Number, formatTime(n.TimeMs), n.ID, n.ParentID, kind)
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(timeLayout) }

var namePattern = regexp.MustCompile(`^([\w.-]+-[0-9a-f]{16})/(\d{6})-([\dT.]{19}Z)-([0-9a-f]{12})/(\d{10})-([\dT.]{19}Z)-([0-9a-f]{12})-([0-9a-f]{12})\.(complete|partial)$`)

// ParseName parses an object's name. It returns false if no uploader could have written that name.
func ParseName(text string) (Name, bool) {
	m := namePattern.FindStringSubmatch(text)
	if m == nil {
		return Name{}, false
	}
	number := func(digits string, base int) uint64 {
		n, _ := strconv.ParseUint(digits, base, 64) // the pattern has checked them
		return n
	}
	began, err1 := time.Parse(timeLayout, m[3])
	at, err2 := time.Parse(timeLayout, m[6])
	n := Name{&Generation{m[1], int(number(m[2], 10)), began.UnixMilli(), number(m[4], 16)},
		int64(number(m[5], 10)), at.UnixMilli(), number(m[7], 16), number(m[8], 16), m[9] == "complete"}
	return n, err1 == nil && err2 == nil && n.Number > 0
}
