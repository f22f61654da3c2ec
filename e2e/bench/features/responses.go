package features

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// send returns an error if any part of the response has an error code that is not allowed, so that a fast error never counts as a result.
func send(to kmsg.Requestor, req kmsg.Request, allowed ...int16) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	resp, err := to.Request(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", kmsg.NameForKey(req.Key()), err)
	}

	failed := map[string]int{}
	visitErrors(reflect.ValueOf(resp).Elem(), func(code int16) {
		if !slices.Contains(allowed, code) {
			failed[kerr.TypedErrorForCode(code).Message]++
		}
	})
	if len(failed) > 0 {
		return nil, fmt.Errorf("%s: the response has these errors: %v", kmsg.NameForKey(req.Key()), failed)
	}
	return resp, nil
}

// visitErrors calls visit for each error code in a struct and its lists.
func visitErrors(v reflect.Value, visit func(code int16)) {
	for i := range v.NumField() {
		field := v.Field(i)
		if field.Kind() == reflect.Int16 && field.Int() != 0 && strings.HasSuffix(v.Type().Field(i).Name, "ErrorCode") {
			visit(int16(field.Int()))
		}
		if isList(field) {
			for j := range field.Len() {
				visitErrors(field.Index(j), visit)
			}
		}
	}
}

func isList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// countItems returns the total length of the outermost lists of that name in a struct.
func countItems(v reflect.Value, list string) (n int) {
	if found := v.FieldByName(list); found.IsValid() {
		return found.Len()
	}

	for _, field := range v.Fields() {
		if isList(field) {
			for j := range field.Len() {
				n += countItems(field.Index(j), list)
			}
		}
	}
	return n
}

// wantItems returns an error unless the lists of that name have n items together.
func wantItems(resp kmsg.Response, list string, n int) error {
	if got := countItems(reflect.ValueOf(resp).Elem(), list); got != n {
		return fmt.Errorf("%s: the response has %d %s, want %d", kmsg.NameForKey(resp.Key()), got, list, n)
	}
	return nil
}

// wantAtLeast is wantItems for a list that also has what other rows have left behind.
func wantAtLeast(resp kmsg.Response, list string, n int) error {
	return wantItems(resp, list, max(n, countItems(reflect.ValueOf(resp).Elem(), list)))
}

func hasItems(list string, n int) func(kmsg.Response) error {
	return func(resp kmsg.Response) error { return wantItems(resp, list, n) }
}
