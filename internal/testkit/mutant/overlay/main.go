// Command overlay applies the patches of all mutants to copies of the product's files. It writes the copies to a directory, with a
// file overlay.json for the flag -overlay of go build and go test. Run it, and the build, at the root of the checkout.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay DIRECTORY")
		os.Exit(2)
	}

	if err := run(os.DirFS("."), os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}

func run(root fs.FS, dir string) error {
	patches, err := readPatches(root)
	if err != nil {
		return err
	}

	files, err := apply(root, patches)
	if err != nil {
		return err
	}

	replace := make(map[string]string)
	for name, text := range files {
		// The suffix hides the copies from gofmt and from the pattern ./... if the directory is inside the checkout.
		replace[name] = filepath.Join(dir, name+".patched")
		if err := writeFile(replace[name], []byte(text)); err != nil {
			return err
		}
	}

	overlay, err := json.MarshalIndent(struct{ Replace map[string]string }{replace}, "", "\t")
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, "overlay.json"), overlay)
}

// writeFile replaces a file in one step, because the build for another mutant may be reading it.
func writeFile(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}

	f, err := os.CreateTemp(filepath.Dir(name), "partial-*")
	if err != nil {
		return err
	}

	_, err = f.Write(data)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}
