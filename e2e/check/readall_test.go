package check

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// ReadAll passes the rows of a file to a checker.
func ReadAll(r io.Reader, c *Checker) error {
	dec := json.NewDecoder(bufio.NewReaderSize(r, 1<<16))
	for n := 1; ; n++ {
		var e Event
		err := dec.Decode(&e)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read row %d of the history: %w", n, err)
		}
		c.Add(e)
	}
}
