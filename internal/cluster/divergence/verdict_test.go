package divergence

import (
	"bytes"
	"context"
	"encoding/json"
	"reflect"
	"testing"

	"lockstep/internal/raft/digests"
)

func TestOnlyAMajorityOfVotersJudges(t *testing.T) {
	type said = map[int32][]digests.Sample
	own := []digests.Sample{{Index: 5, Digest: 1}, {Index: 9, Digest: 2}}
	same, other, third := own[1:], []digests.Sample{{Index: 9, Digest: 3}}, []digests.Sample{{Index: 9, Digest: 4}}
	for name, c := range map[string]struct {
		others  said
		learner bool
		voters  int
		want    verdict
	}{
		"both others differ":              {said{2: other, 3: other}, false, 3, verdict{index: 9, against: []int32{2, 3}}},
		"one agrees":                      {said{2: other, 3: same}, false, 3, verdict{index: 9, with: []int32{3}}},
		"one differs, and one is silent":  {said{2: other}, false, 3, verdict{}},
		"all differ":                      {said{2: other, 3: third}, false, 3, verdict{}},
		"other indexes say nothing":       {said{2: {{Index: 8, Digest: 3}}, 3: {{Index: 8, Digest: 3}}}, false, 3, verdict{}},
		"the others lag":                  {said{2: own[:1]}, false, 3, verdict{index: 5, with: []int32{2}}},
		"two voters":                      {said{2: other}, false, 2, verdict{}},
		"two of five":                     {said{2: other, 3: other}, false, 5, verdict{}},
		"a learner has no vote":           {said{2: same}, true, 3, verdict{}},
		"the only voter judges a learner": {said{2: other}, true, 1, verdict{index: 9, against: []int32{2}}},
	} {
		if got := judge(own, c.others, !c.learner, c.voters); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// respond is a peer that responds to every call with a function of its request.
type respond func(request []byte) ([]byte, error)

func (r respond) Call(_ context.Context, _ int32, _ uint8, request []byte) ([]byte, error) {
	return r(request)
}

func TestStateTravelsInParts(t *testing.T) {
	state := bytes.Repeat([]byte("abcdefg"), partBytes/3)
	e, fresh := exports{byCaller: make(map[exportKey]*export)}, &export{index: 7, state: state}
	index, got, err := fetchState(t.Context(), respond(func(request []byte) ([]byte, error) {
		var q stateRequest
		if err := json.Unmarshal(request, &q); err != nil {
			return nil, err
		}
		part, err := e.read(exportKey{}, q.Offset, fresh)
		if fresh = nil; err != nil {
			return nil, err
		}
		return json.Marshal(part)
	}), 2, 1)

	if err != nil || index != 7 || !bytes.Equal(got, state) || len(e.byCaller) > 0 {
		t.Errorf("got %d of %d bytes at index %d, and %d exports are left: %v", len(got), len(state), index, len(e.byCaller), err)
	}
}

func FuzzResponses(f *testing.F) {
	f.Add([]byte(`{"index":3,"size":3,"bytes":"YWJj"}`))
	f.Add([]byte(`{"version":1,"groups":[{"samples":[{"index":1,"digest":2}]}]}`))
	f.Fuzz(func(t *testing.T, response []byte) {
		calls := 0
		_, state, err := fetchState(t.Context(), respond(func([]byte) ([]byte, error) {
			calls++
			if calls > 3 {
				return nil, context.Canceled
			}
			return response, nil
		}), 2, 1)
		if err == nil && len(state) == 0 {
			t.Error("an empty state was accepted")
		}

		var r report
		if json.Unmarshal(response, &r) == nil && len(r.Groups) > 0 {
			v := judge([]digests.Sample{{Index: 1, Digest: 1}}, map[int32][]digests.Sample{2: r.Groups[0].Samples}, true, 3)
			if len(v.against) > 0 {
				t.Errorf("one node's word is a majority: %+v", v)
			}
		}
	})
}
