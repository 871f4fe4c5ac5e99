package explore

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Sum is the hash of a state. With 128 bits, two states never have the same hash by accident.
type Sum [2]uint64

// Dump converts a state into bytes. It includes unexported fields and everything that pointers refer to. Times are relative to
// the current time, so that states at different times can be equal.
type Dump struct {
	now   time.Time
	buf   []byte
	known map[uintptr]uint64 // number of each pointer, in the order of their first occurrence
	skip  map[reflect.Type]bool
}

var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

var (
	timeType = reflect.TypeFor[time.Time]()
	randType = reflect.TypeFor[*rand.Rand]()
)

// SumOf returns the hash of the state of a world.
func SumOf(w World) Sum {
	d := &Dump{known: map[uintptr]uint64{}, skip: map[reflect.Type]bool{}}
	w.Dump(d)
	return Sum{maphash.Bytes(seeds[0], d.buf), maphash.Bytes(seeds[1], d.buf)}
}

// At sets the current time.
func (d *Dump) At(now time.Time) { d.now = now }

// Skip excludes all values with the type of example, such as configurations and statistics.
func (d *Dump) Skip(example any) { d.skip[reflect.TypeOf(example)] = true }

// Add adds values. Random number generators and functions are excluded, so they must not influence the world.
func (d *Dump) Add(values ...any) {
	for _, v := range values {
		d.value(reflect.ValueOf(v))
	}
}

func (d *Dump) number(n uint64) { d.buf = binary.AppendUvarint(d.buf, n) }

func (d *Dump) value(v reflect.Value) {
	if !v.IsValid() {
		d.number(0)
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		d.number(boolToUint(v.Bool()))
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		d.number(uint64(v.Int()))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		d.number(v.Uint())
	case reflect.Float32, reflect.Float64:
		d.number(math.Float64bits(v.Float()))
	case reflect.String:
		d.number(uint64(v.Len()))
		d.buf = append(d.buf, v.String()...)
	case reflect.Array:
		if v.IsZero() { // a short form for arrays with an element for each stream
			d.number(0)
			return
		}
		d.list(v)
	case reflect.Slice:
		d.list(v)
	case reflect.Map:
		d.table(v)
	case reflect.Struct:
		d.record(v)
	case reflect.Interface:
		if v.IsNil() {
			d.number(0)
			return
		}
		d.buf = append(d.buf, v.Elem().Type().String()...)
		d.value(v.Elem())
	case reflect.Pointer:
		d.pointer(v)
	case reflect.Func:
	default:
		panic(fmt.Sprintf("explore: values of type %v are not supported", v.Type()))
	}
}

func boolToUint(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func (d *Dump) list(v reflect.Value) {
	d.number(uint64(v.Len()))
	for i := range v.Len() {
		d.value(v.Index(i))
	}
}

// table adds a map, sorted by the bytes of its keys.
func (d *Dump) table(v reflect.Value) {
	d.number(uint64(v.Len()))
	type pair struct {
		key   string
		value reflect.Value
	}
	var pairs []pair
	outer := d.buf
	for it := v.MapRange(); it.Next(); {
		d.buf = nil
		d.value(it.Key())
		pairs = append(pairs, pair{string(d.buf), it.Value()})
	}
	d.buf = outer
	slices.SortFunc(pairs, func(a, b pair) int { return strings.Compare(a.key, b.key) })
	for _, p := range pairs {
		d.buf = append(d.buf, p.key...)
		d.value(p.value)
	}
}

func (d *Dump) record(v reflect.Value) {
	if d.skip[v.Type()] {
		return
	}
	if v.Type() == timeType {
		d.time(v)
		return
	}
	for i := range v.NumField() { //nolint:modernize // Fields also builds a description of each field, which doubles the time of a search
		d.value(v.Field(i))
	}
}

// time adds a time. reflect cannot call methods of unexported fields, so this uses the fields of time.Time: the nanoseconds and
// the seconds. The times of a world have no monotonic part.
func (d *Dump) time(v reflect.Value) {
	wall, ext := v.Field(0).Uint(), v.Field(1).Int()
	if wall == 0 && ext == 0 {
		d.number(0)
		return
	}
	now := reflect.ValueOf(d.now)
	d.number(1)
	d.number(uint64((ext-now.Field(1).Int())*int64(time.Second) + int64(wall) - int64(now.Field(0).Uint())))
}

// pointer adds the target of a pointer the first time, and its number after that.
func (d *Dump) pointer(v reflect.Value) {
	if v.Type() == randType || v.IsNil() {
		d.number(0)
		return
	}
	if n, met := d.known[v.Pointer()]; met {
		d.number(n)
		return
	}
	d.known[v.Pointer()] = uint64(len(d.known)) + 2
	d.number(1)
	d.value(v.Elem())
}
