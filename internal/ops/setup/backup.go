package setup

import (
	"strings"

	"lockstep/configs"
)

const backupKeyFile = "backup.key"

// backup returns the settings that the operator has given the backup.
func (p *Plan) backup() configs.Backup {
	cfg, _ := configs.Read("", p.Settings, nil) // they were checked when they were given
	return cfg.Backup
}

// makesBackupKey reports whether init generates the backup's encryption key.
func (p *Plan) makesBackupKey() bool { return p.backup().To != "" && p.backup().KeyFile == "" }

func (p *Plan) backupNotes() (notes []string) {
	b := p.backup()
	if p.makesBackupKey() {
		notes = append(notes, "Without "+backupKeyFile+" the backup cannot be read. Keep a copy outside these machines, and separate "+
			"from the backup.")
	}
	switch {
	case b.To == "":
		notes = append(notes, "There is no backup, and replication does not protect against mistakes such as a deleted topic. Set "+
			"backup.to to turn it on: see docs/operating/backup.md.")
	case !strings.HasPrefix(b.To, configs.S3Scheme):
		notes = append(notes, "Mount the same share at "+shellWord(b.To)+" on each machine, and let the node write there: add it to ReadWritePaths with systemctl edit lockstep, or to its container's volumes.")
	case b.S3.CredentialsFile == "" && !b.S3.Role:
		notes = append(notes, "The nodes need credentials for the bucket: set backup.s3.credentials_file on each, or backup.s3.role.")
	}
	return notes
}
