package foreigntopics

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
)

const (
	// prescanVersion must change with the format, with the hash, and with what a scan checks.
	prescanVersion = 1
	// MaxPrescanBytes bounds an encoded Prescan, also after decompression. A partition of 1 GiB takes about 5 KiB.
	MaxPrescanBytes = 512 << 20
)

// storedPrescan is encoded as JSON in gzip, whose checksum shows damage.
type storedPrescan struct {
	Version int                      `json:"version"`
	Topics  map[string]*scannedTopic `json:"topics"`
}

// Encode returns what Decode reads. It has no keys or values of records.
func (p *Prescan) Encode() ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	err := json.NewEncoder(w).Encode(storedPrescan{prescanVersion, p.topics})
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// Decode replaces the topics by encoded ones. After an error nothing has changed.
func (p *Prescan) Decode(encoded []byte) error {
	r, err := gzip.NewReader(bytes.NewReader(encoded))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(r, MaxPrescanBytes))
	if err != nil {
		return err
	}
	return p.decodeJSON(text)
}

func (p *Prescan) decodeJSON(text []byte) error {
	var stored storedPrescan
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	if stored.Version != prescanVersion || stored.Topics == nil {
		return fmt.Errorf("it has no topics in version %d of the format", prescanVersion)
	}

	ids := make(map[uint64]bool)
	lastID := uint64(0)
	for name, t := range stored.Topics {
		if !t.valid() || ids[t.ID] {
			return fmt.Errorf("its entry for topic %q is invalid", name)
		}
		ids[t.ID] = true
		lastID = max(lastID, t.ID)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.topics = stored.Topics
	p.lastID = lastID
	return nil
}

func (t *scannedTopic) valid() bool {
	if t == nil || t.ID == 0 || t.ID > fsm.MaxChosenTopic || t.Logs == nil {
		return false
	}
	for _, l := range t.Logs {
		if !l.valid() {
			return false
		}
	}
	return true
}

func (l *scannedLog) valid() bool {
	if l == nil || l.From < 0 || len(l.Marks) == 0 || len(l.HashPoints) > fsm.MaxAdoptedHashPoints {
		return false
	}

	before := int64(-1)
	for _, m := range l.Marks {
		if m.Base <= before || m.Last < m.Base {
			return false
		}
		before = m.Last
	}

	before = 0
	for _, h := range l.HashPoints {
		if h.Offset <= before || h.Sequence != partlog.Adopted(h.Offset).Sequence {
			return false
		}
		before = h.Offset
	}
	return true
}
