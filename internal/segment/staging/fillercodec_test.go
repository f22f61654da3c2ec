package staging

import (
	"bytes"
	"testing"

	"lockstep/internal/segment"
	"lockstep/kafkawire"
)

func TestBrokerWithoutZstdLoadsFillersInGzip(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.RefusedCodecs = func() kafkawire.Codecs { return kafkawire.ParseCodecs("zstd") }
		r.restart()
		filler := kafkawire.AppendGapFiller(nil, 1000, 1<<61, 0, 0)
		segment.Place(filler, 5)
		l := r.log(0)
		r.check(appendTo(l, filler))
		r.check(l.Close())

		r.restart()
		if !bytes.Equal(r.log(0).Last(), filler) {
			r.Error("the staged log does not return the committed batch")
		}

		r.seal()
		r.create()
		loaded := r.broker.Logs(r.key.Name)[0].Batches[0]
		if !kafkawire.ParseCodecs("gzip").Has(loaded.Codec()) || !loaded.IsGapFiller() {
			r.Errorf("the broker has loaded a batch in codec %d", loaded.Codec())
		}
	})
}
