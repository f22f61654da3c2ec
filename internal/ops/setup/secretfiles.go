package setup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// ofOthers are the permission bits of users who are neither a file's owner nor in its group.
const ofOthers fs.FileMode = 0o007

func isPublic(mode fs.FileMode) bool { return mode&ofOthers != 0 }

// replacing is the function of that name for the change's path and content. If the change is not public, then neither the file nor
// its copy is, whatever mode the file has now.
func (c change) replacing() ([]change, error) {
	changes, err := replacing(c.path, c.data)
	for i := range changes {
		if isPublic(changes[i].mode) && !isPublic(c.mode) {
			changes[i].mode = c.mode
			changes[i].gid = c.gid
		}
	}
	return changes, err
}

// hasNodesPassword reports whether a broker's file has the login that init has made for its node.
func hasNodesPassword(content []byte) bool {
	entries, _ := kafkaconf.Parse(content) // Kafka cannot use a file that does not parse
	login := kafkaconf.Collect(entries)[kafkaconf.Prefix(ownListener)+"plain.sasl.jaas.config"]
	return strings.Contains(login, "password=")
}

// replacingBrokerFile is replacing for a server.properties, which Kafka ships readable by everyone. If such a file or its copy has
// the node's password, only the broker's user can read it afterwards. With a nil owner, the log directory shows that user.
func replacingBrokerFile(path string, content []byte, owner *account) ([]change, error) {
	changes, err := replacing(path, content)
	if err == nil && changes == nil {
		changes, err = exposed(path, content)
	}
	if err != nil {
		return nil, err
	}

	for i, c := range changes {
		if !isPublic(c.mode) || !hasNodesPassword(c.data) {
			continue
		}
		if owner == nil {
			if owner, err = brokersUser(path, content); err != nil {
				return nil, err
			}
		}
		changes[i].mode = 0o600
		changes[i].uid = owner.uid
	}
	return changes, nil
}

// exposed returns a change that writes a file again if everyone can read the node's password in it.
func exposed(path string, content []byte) ([]change, error) {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(target)
	if err != nil || !isPublic(info.Mode()) || !hasNodesPassword(content) {
		return nil, err
	}
	return []change{change{path: target, data: content}.like(info)}, nil
}

// recoveryPointFile is in every log directory. A broker replaces it each minute and at its shutdown, so it belongs to the user as
// whom the broker has last run.
const recoveryPointFile = "recovery-point-offset-checkpoint"

// brokersUser finds the broker's user in its log directory. The directory's owner counts only if no broker has run there, and nobody
// else may write to it.
func brokersUser(path string, content []byte) (*account, error) {
	unknown := fmt.Errorf("%s would get a password, every user of this machine can read it, and its log.dirs does not show the broker's "+
		"user, so nothing is changed: give the file the broker's group with chgrp, and then the mode 640 with chmod", shellWord(path))
	s, err := storageOf(content)
	if err != nil {
		return nil, unknown
	}
	if written, err := os.Lstat(filepath.Join(s.dirs[0], recoveryPointFile)); err == nil {
		return new(ownerOf(written)), nil
	}

	dir, err := os.Stat(s.dirs[0])
	if err != nil || dir.Mode()&0o022 != 0 {
		return nil, unknown
	}
	return new(ownerOf(dir)), nil
}
