package fsm

import (
	"cmp"
	"container/list"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"lockstep/fsm/changes"
)

// dumpAll prints values with their unexported fields, and does not use the codec. What two pointers
// share is printed once. Empty maps and slices look like nil ones.
func dumpAll(values ...any) string {
	d := dumper{seen: make(map[uintptr]int)}
	for _, v := range values {
		d.value(reflect.ValueOf(v))
	}
	return d.String()
}

type dumper struct {
	strings.Builder
	seen map[uintptr]int
}

func (d *dumper) value(v reflect.Value) {
	d.WriteByte('(')
	defer d.WriteByte(')')
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[*changes.Journal[string]](): // it is not part of the state
	case v.Type() == reflect.TypeFor[*list.Element]():
		d.value(v.Elem().FieldByName("Value"))
	case v.Type() == reflect.TypeFor[list.List]():
		e := v.FieldByName("root")
		for range v.FieldByName("len").Int() {
			e = e.FieldByName("next").Elem()
			d.value(e.FieldByName("Value"))
		}
	case kind == reflect.Interface:
		d.value(v.Elem())
	case kind == reflect.Pointer && !v.IsNil():
		if n, again := d.seen[v.Pointer()]; again {
			fmt.Fprint(d, "#", n)
			return
		}
		d.seen[v.Pointer()] = len(d.seen)
		d.value(v.Elem())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			d.WriteString(v.Type().Field(i).Name)
			d.value(v.Field(i))
		}
	case kind == reflect.Map:
		keys := v.MapKeys()
		slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		for _, key := range keys {
			fmt.Fprint(d, key)
			d.value(v.MapIndex(key))
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			d.value(v.Index(i))
		}
	default:
		fmt.Fprint(d, v)
	}
}
