package slips

import (
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing/synctest"
)

// The oracle of the last copy: no node deletes the last copy of a record, but by retention or on a command.
//
// A copy is on a broker's disk, mounted or not, or in a file below data_dir/saved. An entry of a Raft log is none. A census
// is taken before and after each disk that the operator destroys, so whatever else disappears was deleted by a node.

// census has the records of which there is a copy, and one place of each.
type census map[*record]string

// checkLastCopies fails the round if a record has lost its last copy since the latest census.
func (r *round) checkLastCopies() {
	now := r.takeCensus()

	var gone []*record
	for _, rec := range r.records {
		if rec.mustStay() && now[rec] == "" && !rec.destroyed {
			gone = append(gone, rec)
		}
	}
	if len(gone) > 0 {
		r.fail("last copy", "%d records are gone; the first is %s, last seen on %q", len(gone), gone[0], r.copies[gone[0]])
	}

	r.copies = now
}

// produceSaved runs lockstep saved produce, which removes the files. Their records must then be in the cluster.
func (r *round) produceSaved() {
	if r.counts.Saved == 0 {
		return
	}

	to := topic{name: "rescued", partitions: 2}
	r.createTopics(to)
	r.heal()

	saved := make(offsets)
	for _, m := range r.machines {
		files := m.readSaved()
		maps.Copy(saved, files)
		for _, t := range topics {
			if files.has(t) {
				r.tell("node %s produces what it saved of %s: %q", m, t.name, m.admin(http.MethodPost, "/saved/produce?topic="+t.name+"&to="+to.name))
			}
		}
	}

	found := make(offsets)
	for n := range to.partitions {
		p := partition{to.name, n}
		r.await(readLimit, func() bool {
			m := r.leader(p)
			return m != nil && m.consume(kafkaPort, p, 0, found) == nil
		})
	}
	for rec := range saved {
		if _, ok := found[rec]; !ok {
			r.fail("last copy", "the cluster lacks the saved %s", rec)
		}
	}
}

// replaceDisk destroys the disk of a machine's broker, which it leaves stopped.
func (r *round) replaceDisk(m *machine, with *disk) {
	m.stopBroker()
	r.checkLastCopies()

	old := m.disk
	m.disk = with
	r.must(os.RemoveAll(old.dir))

	r.copies = r.takeCensus()
	for rec := range old.records {
		rec.destroyed = r.copies[rec] == ""
	}
}

func (r *round) takeCensus() census {
	c := make(census)
	add := func(found offsets, place string) {
		for rec := range found {
			c[rec], rec.destroyed = place, false
		}
	}

	saved := 0
	for _, m := range r.machines {
		if m.broker != nil {
			m.readDisk()
		}
		add(m.disk.records, "broker "+m.String())
		if m.unmounted != nil {
			add(m.unmounted.records, "the volume of broker "+m.String())
		}

		files := m.readSaved()
		add(files, "the files of node "+m.String())
		saved += len(files)
	}

	r.counts.Saved = saved
	return c
}

// readDisk reads all that the running broker has.
func (m *machine) readDisk() {
	synctest.Wait() // from here on the node does nothing, because no time passes

	m.disk.records = make(offsets)
	for _, p := range append(partitions(), m.r.morePartitions...) {
		if info := m.broker.Cluster.PartitionInfo(p.topic, p.number); info != nil {
			m.r.must(m.consume(brokerPort, p, info.LogStartOffset, m.disk.records))
		}
	}
}

func (m *machine) readSaved() offsets {
	found := make(offsets)
	err := filepath.WalkDir(filepath.Join(m.dataDir(), "saved"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		if strings.HasPrefix(filepath.Base(filepath.Dir(path)), "+") {
			return nil // a draft, which a restart removes
		}

		batches, err := os.ReadFile(path)
		m.r.find(batches, found)
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		m.r.must(err)
	}
	return found
}
