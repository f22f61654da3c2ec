package client

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// Outline adds an entry to resp for every topic, partition or group in req, in the request's order.
func Outline(resp kmsg.Response, req kmsg.Request) {
	outline(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem())
}

// named lists the request fields that Outline mirrors, each with the field that identifies an entry.
var named = []struct{ list, name string }{{"Topics", "Topic"}, {"Partitions", "Partition"}, {"Groups", "Group"}}

func outline(resp, req reflect.Value) {
	for _, f := range named {
		from := req.FieldByName(f.list)
		to := resp.FieldByName(f.list)
		if !from.IsValid() || !to.IsValid() {
			continue
		}
		to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
		for i := range from.Len() {
			asked := from.Index(i)
			entry := to.Index(i)
			if e, ok := entry.Addr().Interface().(interface{ Default() }); ok {
				e.Default()
			}
			if asked.Kind() != reflect.Struct { // a list of names or numbers
				entry.FieldByName(f.name).Set(asked)
				continue
			}
			entry.FieldByName(f.name).Set(asked.FieldByName(f.name))
			id := entry.FieldByName("TopicID")
			askedID := asked.FieldByName("TopicID")
			if id.IsValid() && askedID.IsValid() {
				id.Set(askedID)
			}
			outline(entry, asked)
		}
	}
}

// TopicNames returns the topics that a request names.
func TopicNames(req kmsg.Request) []string {
	topics := reflect.ValueOf(req).Elem().FieldByName("Topics")
	names := make([]string, topics.Len())
	for i := range names {
		names[i] = topics.Index(i).FieldByName("Topic").String()
	}
	return names
}

// Refuse returns a response with the same error for everything that the request names.
func Refuse(req kmsg.Request, p *proxy.KafkaError) kmsg.Response {
	resp := req.ResponseKind()
	Outline(resp, req)
	setErrors(reflect.ValueOf(resp).Elem(), p)
	return resp
}

// CodeResponse is Refuse for an error without a message, or for success, which is 0.
func CodeResponse(req kmsg.Request, code int16) kmsg.Response {
	return Refuse(req, &proxy.KafkaError{Code: code})
}

func setErrors(v reflect.Value, p *proxy.KafkaError) {
	for i := range v.NumField() {
		f := v.Field(i)
		switch name := v.Type().Field(i).Name; {
		case name == "ErrorCode":
			f.SetInt(int64(p.Code))
		case name == "ErrorMessage" && p.Message != "":
			f.Set(reflect.ValueOf(kafkawire.Message(p.Message)))
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct:
			for j := range f.Len() {
				setErrors(f.Index(j), p)
			}
		}
	}
}

// FirstError returns the first error in a response, nil if there is none.
func FirstError(resp kmsg.Response) *proxy.KafkaError {
	return firstError(reflect.ValueOf(resp).Elem())
}

func firstError(v reflect.Value) *proxy.KafkaError {
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case v.Type().Field(i).Name == "ErrorCode" && f.Int() != 0:
			var text *string
			if m := v.FieldByName("ErrorMessage"); m.IsValid() {
				text, _ = m.Interface().(*string)
			}
			return proxy.ReadError(int16(f.Int()), text)
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct:
			for j := range f.Len() {
				if p := firstError(f.Index(j)); p != nil {
					return p
				}
			}
		}
	}
	return nil
}

// OnceEach deduplicates elements by name, keeping the first, and reports which names were repeated. Responding to every repeat
// could make a response many times the request's size.
func OnceEach[T any, K comparable](all []T, name func(*T) K) (once []T, repeated map[K]bool) {
	seen := make(map[K]bool)
	repeated = make(map[K]bool)
	for i := range all {
		if n := name(&all[i]); seen[n] {
			repeated[n] = true
		} else {
			seen[n] = true
			once = append(once, all[i])
		}
	}
	return once, repeated
}

// Distinct is OnceEach for a list of names.
func Distinct[K comparable](names []K) []K {
	once, _ := OnceEach(names, func(name *K) K { return *name })
	return once
}
