package server

import (
	"encoding/binary"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// swollen is a request of the matrix in which one list has many of the smallest elements.
type swollen struct {
	base     kmsg.Request
	path     []int // of fields; a list on the way has one element
	name     string
	distinct bool // else all elements are the same
}

// swollenRequests returns every list of every served API, filled in both ways.
func swollenRequests(t testing.TB) (all []swollen) {
	seen := make(map[string]bool)
	var walk func(base kmsg.Request, typ reflect.Type, path []int, name string)
	walk = func(base kmsg.Request, typ reflect.Type, path []int, name string) {
		for i := range typ.NumField() {
			f := typ.Field(i)
			if f.Type == reflect.TypeFor[*kmsg.StreamsGroupHeartbeatRequestTopology]() {
				walk(base, f.Type.Elem(), append(path[:len(path):len(path)], i), name+"."+f.Name)
			}
			if f.Type.Kind() != reflect.Slice || f.Type.Elem().Kind() == reflect.Uint8 {
				continue
			}
			s := swollen{base: base, path: append(path[:len(path):len(path)], i), name: name + "." + f.Name}
			if !seen[s.name] && len(s.frame(2)) > len(s.frame(1)) { // the version has the list
				seen[s.name] = true
				all = append(all, swollen{base, s.path, s.name + "/same", false}, swollen{base, s.path, s.name + "/distinct", true})
			}
			if f.Type.Elem().Kind() == reflect.Struct {
				walk(base, f.Type.Elem(), s.path, s.name)
			}
		}
	}
	for _, row := range matrixRows(t) {
		name := kmsg.NameForKey(row.req.Key())
		if fetch, ok := row.req.(*kmsg.FetchRequest); ok && fetch.SessionEpoch == 0 {
			name = "FetchInSession"
		}
		walk(row.req, reflect.TypeOf(row.req).Elem(), nil, name)
	}
	return all
}

// frame returns the request with n elements.
func (s swollen) frame(n int) []byte {
	req := reflect.New(reflect.TypeOf(s.base).Elem())
	req.Elem().Set(reflect.ValueOf(s.base).Elem())
	s.fill(req.Elem(), s.path, n)
	return kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req.Interface().(kmsg.Request))
}

func (s swollen) fill(parent reflect.Value, path []int, n int) {
	list := parent.Field(path[0])
	first := reflect.New(list.Type().Elem()).Elem()
	if list.Kind() == reflect.Pointer {
		first.Set(list.Elem())
		s.fill(first, path[1:], n)
		list.Set(first.Addr())
		return
	}
	if list.Len() > 0 {
		first.Set(list.Index(0))
	}
	if len(path) > 1 {
		s.fill(first, path[1:], n)
		list.Set(reflect.Append(reflect.Zero(list.Type()), first))
		return
	}
	list.Set(reflect.MakeSlice(list.Type(), n, n))
	for i := range n {
		list.Index(i).Set(first)
		if s.distinct {
			rename(list.Index(i), i)
		}
	}
}

// rename gives an element the nth name or number. All names are equally long.
func rename(v reflect.Value, n int) bool {
	name := strconv.FormatInt(int64(36*36*36+n), 36)
	switch {
	case v.Kind() == reflect.String:
		v.SetString(name)
	case v.Type() == reflect.TypeFor[*string]():
		v.Set(reflect.ValueOf(&name))
	case v.Kind() == reflect.Int32:
		v.SetInt(int64(n))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() && rename(field, n) {
				return true
			}
		}
		return false
	default:
		return false
	}
	return true
}

// largest returns how many elements the node takes in a request.
func (s swollen) largest() int {
	limit, sample := maxOtherRequest, 1000
	if s.base.Key() == int16(kmsg.Produce) {
		limit = kafkawire.MaxFrameSize
	}
	n := min(1<<20-16, (limit-1000)*sample/(len(s.frame(2*sample))-len(s.frame(sample))))
	for {
		h, body, _ := kafkawire.ParseRequestHeader(s.frame(n)[4:])
		if _, err := kafkawire.ParseRequest(h, body); err == nil { // else it has too many elements in all
			return n
		}
		n = n / 4 * 3
	}
}

func newPatientNode(t testing.TB) *stubNode {
	return newStubNode(t, route{listener: "PLAINTEXT", broker: "PLAINTEXT"}, brokerTimeouts(time.Hour, time.Hour))
}

// exchange sends a request on a connection of its own, and returns the size of the response.
func (n *stubNode) exchange(frame []byte) (int, error) {
	c := n.dial()
	defer c.Close()
	if _, err := c.Write(frame); err != nil {
		return 0, err
	}
	var size uint32 // an error for each of a million names may exceed kafkawire.MaxFrameSize
	err := binary.Read(c, binary.BigEndian, &size)
	if err == nil {
		_, err = io.CopyN(io.Discard, c, int64(size))
	}
	return int(size), err
}

// BenchmarkLargestRequests sends each request at a tenth of the largest size and at the largest, and
// reports how much more the largest costs. The figures include the client and the stub broker.
func BenchmarkLargestRequests(b *testing.B) {
	for _, s := range swollenRequests(b) {
		b.Run(s.name, func(b *testing.B) {
			n := s.largest()
			small, large := s.frame(n/10), s.frame(n)
			var cpu, bytes [2]float64
			for b.Loop() {
				for i, frame := range [][]byte{small, large} {
					c, m := newPatientNode(b).cost(frame)
					cpu[i], bytes[i] = cpu[i]+c.Seconds(), bytes[i]+float64(m)
				}
			}
			b.ReportMetric(float64(n), "elements")
			b.ReportMetric(cpu[1]/float64(b.N), "cpu-s")
			b.ReportMetric(cpu[1]/cpu[0], "x-cpu")
			b.ReportMetric(bytes[1]/float64(b.N)/(1<<20), "MiB-allocated")
			b.ReportMetric(bytes[1]/bytes[0], "x-memory")
		})
	}
}

// cost returns the processor time and the allocated bytes of one request.
func (n *stubNode) cost(frame []byte) (time.Duration, uint64) {
	used := func() (time.Duration, uint64) {
		var r syscall.Rusage
		var m runtime.MemStats
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
			n.t.Fatal(err)
		}
		runtime.ReadMemStats(&m)
		return time.Duration(r.Utime.Nano() + r.Stime.Nano()), m.TotalAlloc
	}
	runtime.GC()
	cpu, bytes := used()
	if _, err := n.exchange(frame); err != nil {
		n.t.Fatal(fmt.Errorf("no answer: %w", err))
	}
	cpuAfter, bytesAfter := used()
	return cpuAfter - cpu, bytesAfter - bytes
}
