package server

import (
	"reflect"
	"strings"
	"testing"
)

func TestEveryLimitReachesTheServer(t *testing.T) {
	cfg := testConfig("127.0.0.1:1")
	for _, field := range reflect.ValueOf(&cfg.Limits).Elem().Fields() {
		field.Set(reflect.ValueOf(1 << 20).Convert(field.Type()))
	}

	srv, err := New(cfg, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if srv.cfg.Limits != cfg.Limits {
		t.Errorf("the server has the limits %+v, want %+v", srv.cfg.Limits, cfg.Limits)
	}
}

// A second default would hide that the node has not passed a setting on.
func TestLimitsOfSettingsHaveNoDefault(t *testing.T) {
	for field, value := range reflect.ValueOf(testLimits()).Fields() {
		if value.IsZero() {
			continue
		}
		cfg := testConfig("127.0.0.1:1")
		reflect.ValueOf(&cfg.Limits).Elem().FieldByIndex(field.Index).SetZero()

		if _, err := New(cfg, nil, nil); err == nil || !strings.Contains(err.Error(), field.Name+":0") {
			t.Errorf("without %s, New returns %v", field.Name, err)
		}
	}
}
