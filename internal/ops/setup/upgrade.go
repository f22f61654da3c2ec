package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"lockstep/internal/ops/container"
	"lockstep/internal/sys/smallfile"
)

// InstallProgram gives the containers of an installed node o.Program, and returns what it did. It needs no folder.
func InstallProgram(config string, o InstallOptions) (string, error) {
	cfg, dir, err := loadInstalled(config)
	if err != nil {
		return "", err
	}

	in := &installer{InstallOptions: o, cfg: cfg, dir: dir}
	m, err := readMachine(in.dir)
	if err != nil {
		return "", err
	}
	if m == nil {
		return "", errors.New("this machine's node runs in no container of lockstep init: name the folder to install")
	}

	files, err := in.Engine.NodeFiles(context.Background(), filepath.Join(in.dir, configFile))
	if err != nil {
		return "", fmt.Errorf("nothing is changed: %w; start the engine", err)
	}
	if m.Relay != "" || in.inService() {
		in.keepOverride(files)
	} else if err := in.keepCompose(files); err != nil {
		return "", err
	}

	if err := in.placeProgram(m); err != nil {
		return "", err
	}
	if err := apply(in.changes, 0o755); err != nil {
		return "", fmt.Errorf("%w: fix this error, and run this again", err)
	}
	return in.steps(), nil
}

// keepOverride plans the copy from which lockstep init update restores the first machine's Compose file.
func (in *installer) keepOverride(files []string) {
	kept := container.OverrideCopyPath(filepath.Join(in.dir, configFile))
	old, _ := os.ReadFile(kept) // 1.0.0 has made none

	for _, file := range files {
		text, _ := smallfile.Read(file) // a release may have deleted it
		info, err := os.Stat(file)
		if err != nil || !container.IsMigrationFile(text) || bytes.Equal(text, old) {
			continue
		}

		c := change{path: kept, data: text}.like(info)
		c.mode = 0o600
		in.changes = append(in.changes, c)
		if old == nil {
			in.notes = append(in.notes, fmt.Sprintf("After the upgrade, run lockstep init update in %s, to bring the override up to date.", shellWord(filepath.Dir(file))))
		}
	}
}

// keepCompose plans to install the Compose file that 1.0.0 has left in the node's folder.
func (in *installer) keepCompose(files []string) error {
	installed := filepath.Join(in.dir, container.StandaloneFile)
	switch {
	case exists(installed):
		in.Force = true // it may have been copied from a folder of 1.0.0
		return in.placeCompose(installed)
	case len(files) > 1:
		in.notes = append(in.notes, fmt.Sprintf("The node has several Compose files, so they stay where they are. Name them in place of %s.", installed))
		return nil
	case len(files) == 0 || !exists(files[0]):
		return fmt.Errorf("nothing is changed, because the node's Compose file is not found: copy %s/%s of lockstep init to %s, with the mode 0600",
			Node{ID: in.cfg.Node.ID}.Folder(), container.StandaloneFile, installed)
	}
	return in.placeCompose(files[0])
}

// placeCompose plans to install the Compose file of a machine other than the first.
func (in *installer) placeCompose(file string) error {
	text, err := container.Relocate(context.Background(), file, in.dir)
	if err != nil {
		in.notes = append(in.notes, fmt.Sprintf("%s is left as it is, so name that file to docker compose: %v.", shellWord(file), err))
		return nil
	}
	return in.place(container.StandaloneFile, text)
}

// placeProgram makes the node's image, and plans the relay.
func (in *installer) placeProgram(m *machine) error {
	read := sync.OnceValues(func() ([]byte, error) { return staticProgram(in.Program) })
	if m.Relay != "" {
		program, err := read()
		if err != nil {
			return fmt.Errorf("nothing is changed: %w", err)
		}
		if old, _ := os.ReadFile(m.Relay); !bytes.Equal(old, program) {
			in.changes = append(in.changes, change{path: m.Relay, data: program, mode: 0o755, uid: -1, gid: -1})
		}
	}

	if _, err := in.Engine.HasImage(context.Background(), m.Image); err != nil && in.Folder != "" {
		in.notes = append(in.notes, fmt.Sprintf("The engine was not asked for the image %s: %v. Run this command again when it responds.", shellWord(m.Image), err))
		return nil
	}

	switch state, err := in.Engine.EnsureImage(context.Background(), m.Image, read); {
	case err != nil:
		return fmt.Errorf("nothing is changed: make the image %s: %w", m.Image, err)
	case state == container.ImageMade:
		in.did = append(in.did, "made the node's image from this program")
	case state == container.ImageUserProvided:
		in.notes = append(in.notes, fmt.Sprintf("The image %s is yours, so the node does not get this program. To upgrade it, name a new image in its Compose file.", shellWord(m.Image)))
	}
	return nil
}
