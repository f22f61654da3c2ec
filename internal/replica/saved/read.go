package saved

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// lengthEnd is where a batch's length field ends. The length counts what follows.
const lengthEnd = 12

// eachBatch calls visit for the batches of a file.
func eachBatch(file io.ReaderAt, size int64, visit func(kafkawire.Batch) error) error {
	r := bufio.NewReader(io.NewSectionReader(file, 0, size))
	for {
		head, err := r.Peek(lengthEnd)
		if len(head) == 0 && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		var raw bytes.Buffer // grows with what is there, whatever the length says
		if _, err := io.CopyN(&raw, r, lengthEnd+int64(binary.BigEndian.Uint32(head[lengthEnd-4:]))); err != nil {
			return err
		}
		b, _, err := kafkawire.ParseBatch(raw.Bytes())
		if err != nil {
			return err
		}
		if err := visit(b); err != nil {
			return err
		}
	}
}

// eachCommitted calls visit for the batches outside transactions, and for those of committed ones.
func eachCommitted(file io.ReaderAt, size int64, visit func(kafkawire.Batch) error) error {
	outcomes := make(map[int64][]partlog.Outcome) // by producer, in order
	err := eachBatch(file, size, func(b kafkawire.Batch) error {
		if b.IsControl() {
			outcomes[b.ProducerID()] = append(outcomes[b.ProducerID()], partlog.Of(b).Outcome)
		}
		return nil
	})
	if err != nil {
		return err
	}

	return eachBatch(file, size, func(b kafkawire.Batch) error {
		next := outcomes[b.ProducerID()]
		switch {
		case !partlog.OfTransaction(b):
			return visit(b)
		case len(next) == 0: // the transaction never ended
		case b.IsControl():
			outcomes[b.ProducerID()] = next[1:]
		case next[0] == partlog.Commit:
			return visit(b)
		}
		return nil
	})
}
