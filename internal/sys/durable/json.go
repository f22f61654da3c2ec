package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// ErrDamaged means that a file could be read, but does not have the expected content.
var ErrDamaged = errors.New("the file is damaged")

// ReadJSON decodes a small state file. A missing file is not an error: found is then false. After any error, the value is zero.
func ReadJSON[T any](path string) (value T, found bool, err error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return value, false, nil
	}
	if err != nil {
		return value, false, err
	}

	var decoded T // a failed Unmarshal may have set some fields
	if err := json.Unmarshal(raw, &decoded); err != nil {
		return value, true, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return decoded, true, nil
}

// WriteJSON is WriteFile for a value that ReadJSON reads.
func WriteJSON(path string, value any) error {
	raw, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return WriteFile(path, raw)
}
