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

	// labelBinaryHash is the image label in which MakeImage stores the hash of the lockstep binary.
	labelBinaryHash = "lockstep.program"
)

// versionedImage matches the name of the default node image up to release 1.0.0, which had the version as its tag.
var versionedImage = regexp.MustCompile(`^lockstep:[01]\.\d+\.0([-_].*)?$`)

// InRegistry reports whether a node image is pulled from a registry, instead of being built on each machine.
func InRegistry(image string) bool { return strings.Contains(image, "/") }

func binaryHash(binary []byte) string { return fmt.Sprintf("%x", sha256.Sum256(binary)) }

// ImageState is the result of EnsureImage.
type ImageState int

const (
	ImageCurrent ImageState = iota
	ImageMade
	ImageUserProvided // the user built or pulled the image, so it is not replaced
)

// EnsureImage builds the node image, unless it already contains the lockstep binary that read returns. If name has the version tag of an
// earlier release, the new image gets that tag too, because Compose files may still refer to it.
func (e Engine) EnsureImage(ctx context.Context, name string, read func() ([]byte, error)) (ImageState, error) {
	if InRegistry(name) {
		return ImageUserProvided, nil
	}

	names := []string{name}
	if versionedImage.MatchString(name) {
		names = []string{NodeImage, name}
	}

	var previous string
	hashes := make([]string, len(names))
	for i, name := range slices.Backward(names) {
		// An error means that the image is missing, or that Docker is failing, which MakeImage will report.
		if raw, err := e(ctx, nil, "image", "inspect", "--format", "{{json .Config}}", "--", name); err == nil {
			var config struct{ Labels map[string]string }
			_ = json.Unmarshal(raw, &config) // invalid output counts as no label
			hashes[i] = config.Labels[labelBinaryHash]
			previous = name
		}
	}
	if previous != "" && names[0] != NodeImage && hashes[0] == "" {
		return ImageUserProvided, nil
	}

	binary, err := read()
	if err != nil {
		return 0, err
	}

	state := ImageCurrent
	if hashes[0] != binaryHash(binary) {
		state = ImageMade
		if previous != "" {
			_, err = e(ctx, nil, "tag", "--", previous, PreviousImage)
		}
		if err == nil {
			err = e.MakeImage(ctx, names[0], binary)
		}
	}
	if err == nil && name != names[0] {
		_, err = e(ctx, nil, "tag", "--", names[0], name)
	}
	return state, err
}
