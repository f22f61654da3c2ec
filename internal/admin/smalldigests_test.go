package admin

import "testing"

func FuzzDigestQuery(f *testing.F) {
	f.Add("orders 3 100 true")
	f.Add("orders 3")
	f.Fuzz(func(t *testing.T, text string) {
		q, err := parseDigestQuery(text)
		if err != nil {
			return
		}
		if again, err := parseDigestQuery(q.text()); err != nil || again != q {
			t.Errorf("%+v becomes %+v, %v", q, again, err)
		}
	})
}
