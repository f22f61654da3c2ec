package configs

import (
	"strings"
	"testing"
)

func TestBackupSettings(t *testing.T) {
	for sets, want := range map[string]string{
		"to=/mnt/b key_file=none":                                    "",
		"to=s3://acme key_file=/etc/k interval=0s":                   "",
		"to=s3://acme/a/b/ key_file=k s3.endpoint=http://[::1]:9000": "",
		"key_file=none":      "backup.to is not set",
		"to=/mnt/b":          "backup.key_file is not set",
		"to=b key_file=none": "neither an absolute path",
		"to=https://s3.example/acme key_file=none":                  "backup.s3.endpoint names",
		"to=/data/b key_file=none":                                  "lost with data_dir",
		"to=/data2 key_file=/data/k":                                "and the backup with it",
		"to=s3:// key_file=none":                                    "no bucket has that name",
		"to=s3://acme/../b key_file=none":                           "no bucket has that name",
		"to=s3://me:secret@acme key_file=none":                      "seems to hold credentials",
		"to=s3://acme key_file=none s3.endpoint=http://me:secret@h": "seems to hold credentials",
		"to=s3://acme key_file=none s3.endpoint=s3.example":         "not a URL",
		"to=/b key_file=none keep=5s":                               "at least 10s",
	} {
		all := []string{"data_dir=/data"}
		for set := range strings.FieldsSeq(sets) {
			all = append(all, "backup."+set)
		}
		c, err := Read("", all, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.ValidateBackup(); (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: %v, want %q", sets, err, want)
		}
	}
}

func TestReserve(t *testing.T) {
	usual := Default().Disk
	if got := [3]int64{usual.ReserveOf(int64(100 * GiB)), usual.ReserveOf(1000), Disk{Reserve: GiB}.ReserveOf(int64(2 * GiB))}; got != [3]int64{int64(2 * GiB), 100, int64(GiB)} {
		t.Errorf("%d", got)
	}
}

func TestReserveIsBoundedForEachDisk(t *testing.T) {
	d := Disk{Reserve: 50 * GiB}
	if got := [3]Size{Size(d.ReserveOf(1 << 40)), Size(d.ReserveOf(int64(40 * GiB))), Size(d.DataDirReserveOf(int64(10 * GiB)))}; got != [3]Size{50 * GiB, 20 * GiB, GiB} {
		t.Errorf("%v", got)
	}
}
