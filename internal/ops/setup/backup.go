package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

// hasBackup reports whether a node gets the backup's settings. Another machine's directory of the same name would be another store.
func (p *Plan) hasBackup(n Node) bool { return !p.LocalBackup || n.ID == p.Nodes[0].ID }

func (p *Plan) backupNotes() (notes []string) {
	b := p.backup()
	if p.makesBackupKey() {
		notes = append(notes, "Without "+backupKeyFile+" the backup cannot be read. Keep a copy outside these machines, and separate "+
			"from the backup.")
	}
	switch {
	case b.To == "":
		notes = append(notes, "There is no backup, and replication does not protect against mistakes such as a deleted topic. "+
			"Once the node runs, sudo lockstep backup enable turns it on.")
	case p.LocalBackup:
		notes = append(notes, "The backup in "+shellWord(b.To)+" undoes mistakes. It survives the loss of this machine only if it is on a share.")
	case !strings.HasPrefix(b.To, configs.S3Scheme) && p.Containers != nil:
		notes = append(notes, "Mount the same share at "+shellWord(b.To)+" on each machine, and add it to the volumes of the node's container.")
	case !strings.HasPrefix(b.To, configs.S3Scheme):
		notes = append(notes, "Mount the same share at "+shellWord(b.To)+" on each machine, and let the user lockstep write there.")
	case b.S3.CredentialsFile == "" && !b.S3.Role:
		notes = append(notes, "The nodes need credentials for the bucket: set backup.s3.credentials_file on each, or backup.s3.role.")
	}
	return notes
}

const backupDropInText = `# Written by lockstep init install, for backup.to.
[Service]
# With the dash the node also starts while that directory is missing.
ReadWritePaths=%s
`

// BackupDropIn returns the drop-in that lets the node's unit write a directory, and its text.
func BackupDropIn(configFile, dir string) (DropIn, string) {
	return NodeDropIn(configFile, "backup-directory.conf"), fmt.Sprintf(backupDropInText, UnitWord("-"+dir))
}

// hiddenDirs are those that the node's unit hides with ProtectHome and PrivateTmp.
var hiddenDirs = []string{"/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/"}

// backsUpToDir reports whether a node that systemd runs writes its backup to a directory.
func (in *installer) backsUpToDir() bool {
	return filepath.IsAbs(in.cfg.Backup.To) && !in.cfg.Node.Witness && !in.Certificates && !IsForCompose(in.Folder)
}

// planBackup lets the node's unit write the backup's directory.
func (in *installer) planBackup() {
	if !in.backsUpToDir() {
		return
	}

	dir := filepath.Clean(in.cfg.Backup.To)
	dropIn, text := BackupDropIn(filepath.Join(in.dir, configFile), dir)
	c := dropIn.change(text)
	if !isInPlace(c) {
		in.changes = append(in.changes, c)
	}
	if in.root() == "/" && slices.ContainsFunc(hiddenDirs, func(hidden string) bool { return strings.HasPrefix(dir+"/", hidden) }) {
		in.notes = append(in.notes, "The node's unit hides "+shellWord(dir)+", so the backup will fail. Set backup.to to a directory such as /var/backups/kafka.")
	}
}

// makesBackupDir reports whether the backup's directory is new or empty, in a cluster of one. With more nodes it must be a share,
// which only the operator can mount.
func (in *installer) makesBackupDir() bool {
	files, err := os.ReadDir(in.cfg.Backup.To)
	files = slices.DeleteFunc(files, func(f os.DirEntry) bool { return f.Name() == "lost+found" })
	return in.backsUpToDir() && len(in.cfg.Raft.Peers) <= 1 && len(files) == 0 && (err == nil || !exists(in.cfg.Backup.To))
}

func (in *installer) makeBackupDir() error {
	if !in.makesBackupDir() {
		return nil
	}

	dir := filepath.Clean(in.cfg.Backup.To)
	var undo undoLog // an empty directory may stay
	err := undo.makeDir(filepath.Dir(dir), 0o755)
	if err == nil {
		err = undo.makeDir(dir, 0o750)
	}
	if node := lookUpAccount("lockstep"); err == nil && node != nobody && os.Geteuid() == 0 {
		err = os.Chown(dir, node.uid, node.gid)
	}
	if err != nil {
		return fmt.Errorf("make the directory of backup.to for the user lockstep: %w", err)
	}
	return nil
}
