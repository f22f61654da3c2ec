package container

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	// NodeImage is the default image of the nodes. It has no version, so that no Compose file changes in an upgrade.
	NodeImage = "lockstep:local"
	// PreviousImage is the nodes' image from before the last upgrade.
	PreviousImage = "lockstep:previous"

	// labelProgram has the hash of the program in an image of MakeImage.
	labelProgram = "lockstep.program"
)

// versionedImage matches the default image of 1.0.0.
var versionedImage = regexp.MustCompile(`^lockstep:[01]\.\d+\.0([-_].*)?$`)

// InRegistry reports whether an image of the nodes is pulled, and not made on each machine.
func InRegistry(image string) bool { return strings.Contains(image, "/") }

func programHash(program []byte) string { return fmt.Sprintf("%x", sha256.Sum256(program)) }

// ImageState says what KeepImage has found.
type ImageState int

// The states of the nodes' image.
const (
	ImageCurrent ImageState = iota
	ImageMade
	ImageOfUser // it was built or pulled, so it stays
)

// KeepImage makes the nodes' image unless it has this program already. A name with the version of an earlier release gets the new
// image too, because Compose files may still have it.
func (e Engine) KeepImage(ctx context.Context, name string, read func() ([]byte, error)) (ImageState, error) {
	if InRegistry(name) {
		return ImageOfUser, nil
	}

	names := []string{name}
	if versionedImage.MatchString(name) {
		names = []string{NodeImage, name}
	}

	var previous string
	hashes := make([]string, len(names))
	for i, name := range slices.Backward(names) {
		// A missing image has no hash. If the engine fails, so does the import.
		if raw, err := e(ctx, nil, "image", "inspect", "--format", "{{json .Config}}", "--", name); err == nil {
			var config struct{ Labels map[string]string }
			_ = json.Unmarshal(raw, &config) // then it has no label
			hashes[i] = config.Labels[labelProgram]
			previous = name
		}
	}
	if previous != "" && names[0] != NodeImage && hashes[0] == "" {
		return ImageOfUser, nil
	}

	program, err := read()
	if err != nil {
		return 0, err
	}

	state := ImageCurrent
	if hashes[0] != programHash(program) {
		state = ImageMade
		if previous != "" {
			_, err = e(ctx, nil, "tag", "--", previous, PreviousImage)
		}
		if err == nil {
			err = e.MakeImage(ctx, names[0], program)
		}
	}
	if err == nil && name != names[0] {
		_, err = e(ctx, nil, "tag", "--", names[0], name)
	}
	return state, err
}
