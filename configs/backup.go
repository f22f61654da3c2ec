package configs

import (
	"errors"
	"net/url"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Backup says where the continuous backup is, and how it is written.
type Backup struct {
	To             string        `yaml:"to"`
	KeyFile        string        `yaml:"key_file"`
	Interval       time.Duration `yaml:"interval"`
	Keep           time.Duration `yaml:"keep"`
	BytesPerSecond Size          `yaml:"bytes_per_second"`
	Exclude        []string      `yaml:"exclude"`
	S3             S3            `yaml:"s3"`
}

// Excludes reports whether a topic is left out of the backup.
func (b Backup) Excludes(topic string) bool {
	return slices.ContainsFunc(b.Exclude, func(pattern string) bool {
		matches, _ := path.Match(pattern, topic) // the pattern was validated
		return matches
	})
}

// S3 says how a bucket is reached.
type S3 struct {
	Endpoint        string `yaml:"endpoint"`
	Region          string `yaml:"region"`
	VirtualHost     bool   `yaml:"virtual_host"`
	CredentialsFile string `yaml:"credentials_file"`
	Role            bool   `yaml:"role"`
}

// Disk has the space that must stay free.
type Disk struct {
	Reserve Size `yaml:"reserve"`
}

const (
	// S3Scheme begins a backup.to that is a bucket.
	S3Scheme = "s3://"
	// NoKey is the backup.key_file of a backup that is not encrypted.
	NoKey = "none"

	usualReserve = 2 * GiB
	// backupBytes is the memory of the backup's uploader, without the partitions' state.
	backupBytes = 64 * MiB
)

// ReserveOf returns how much of a disk of that size must stay free: at most a tenth with the default, else half.
func (d Disk) ReserveOf(total int64) int64 {
	if d.Reserve == usualReserve {
		return min(int64(usualReserve), total/10)
	}
	return min(int64(d.Reserve), total/2)
}

// DataDirReserveOf is ReserveOf for a disk with data_dir but no topics. It is capped lower, because disk.reserve is sized for the
// brokers' disks, and the Raft logs may need most of this one.
func (d Disk) DataDirReserveOf(total int64) int64 { return min(int64(d.Reserve), total/10) }

// sharedBudget is what clients and replication may use of limits.memory_budget.
func (c Config) sharedBudget() Size {
	if c.Backup.To == "" || c.Node.Witness {
		return c.Limits.MemoryBudget
	}
	return c.Limits.MemoryBudget - backupBytes
}

var bucketPattern = regexp.MustCompile(`^s3://[A-Za-z0-9][\w.-]{1,254}(/[^\x00-\x1f]*)?$`)

// ValidateBackup is Validate for the settings of the backup alone, which are all that reading it needs.
func (c Config) ValidateBackup() error {
	p := &problems{}
	if c.Backup.To == "" {
		p.missing("backup.to", "set it to the backup's directory, or to s3://BUCKET/PREFIX")
	}
	c.validateBackup(p)
	return c.Redact(errors.Join(p.errs...))
}

func (c Config) validateBackup(p *problems) {
	b := c.Backup
	switch {
	case b.To == "":
		return
	case strings.Contains(b.To, "://") && strings.Contains(b.To, "@"): // it would be shown in logs
		p.add("backup.to", "…", "it seems to hold credentials", "put them into backup.s3.credentials_file")
	case strings.HasPrefix(b.To, S3Scheme):
		c.validateBucket(p)
	case !filepath.IsAbs(b.To):
		p.add("backup.to", b.To, "neither an absolute path nor a bucket", "write /DIRECTORY or s3://BUCKET/PREFIX; backup.s3.endpoint "+
			"names a store other than Amazon S3")
	case c.inDataDir(b.To):
		p.add("backup.to", b.To, "it would be lost with data_dir", "name a directory on another disk, preferably on another machine")
	}
	if b.KeyFile == "" {
		p.missing("backup.key_file", "name a file with the output of openssl rand -hex 32, and keep a copy elsewhere; or write "+NoKey+" for a backup that is not encrypted")
	} else if b.KeyFile != NoKey && c.inDataDir(b.KeyFile) {
		p.add("backup.key_file", b.KeyFile, "it would be lost with data_dir, and the backup with it", "move it, and keep a copy elsewhere")
	}
	zeroOrBetween(p, "backup.interval", b.Interval, 100*time.Millisecond, 24*time.Hour)
	between(p, "backup.keep", b.Keep, max(time.Second, b.Interval), 100*365*24*time.Hour)
	zeroOrBetween(p, "backup.bytes_per_second", b.BytesPerSecond, 64*KiB, maxLogBytes)
	for _, pattern := range b.Exclude {
		if !excludePattern.MatchString(pattern) {
			p.add("backup.exclude", pattern, "neither a topic's name nor a pattern", "write a name, in which * stands for any characters and ? for one")
		}
	}
}

var excludePattern = regexp.MustCompile(`^[A-Za-z0-9._*?-]{1,249}$`)

func (c Config) inDataDir(path string) bool {
	rest, err := filepath.Rel(c.DataDir, path)
	return c.DataDir != "" && err == nil && filepath.IsLocal(rest)
}

func (c Config) validateBucket(p *problems) {
	s3 := c.Backup.S3
	if !bucketPattern.MatchString(c.Backup.To) || strings.Contains(c.Backup.To+"/", "/../") {
		p.add("backup.to", c.Backup.To, "no bucket has that name", "write s3://BUCKET or s3://BUCKET/PREFIX, and the store's address as backup.s3.endpoint")
	}
	switch u, err := url.Parse(s3.Endpoint); {
	case s3.Endpoint == "":
	case strings.Contains(s3.Endpoint, "@"):
		p.add("backup.s3.endpoint", "…", "it seems to hold credentials", "put them into backup.s3.credentials_file")
	case err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.RawQuery != "":
		p.add("backup.s3.endpoint", s3.Endpoint, "not a URL", "write https://HOST or https://HOST:PORT")
	}
	if s3.Role && s3.CredentialsFile != "" {
		p.add("backup.s3.role", true, "backup.s3.credentials_file is set too", "set one of them")
	}
}
