package client

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"strconv"
	"strings"
)

const (
	// exactDigits is the number of digits that a float64 always holds exactly.
	exactDigits = 15
	// depthMax ends the search in a value that contained a cycle before it was decoded.
	depthMax = 100
)

// checkRounding returns an error if value, which was decoded from the JSON in data, has a float in place of an integer that it cannot hold.
func checkRounding(data []byte, value any) error {
	if !hasManyDigits(data) {
		return nil
	}
	rounded := map[float64]json.Number{}
	tokens := json.NewDecoder(bytes.NewReader(data))
	tokens.UseNumber()
	for token, err := tokens.Token(); err == nil; token, err = tokens.Token() {
		if n, ok := token.(json.Number); ok && len(n) > exactDigits && !strings.ContainsAny(string(n), ".eE") {
			// Package json writes a large float64 with the fewest digits that identify it, followed by zeros.
			if f, err := n.Float64(); err == nil && big.NewFloat(f).Text('f', 0) != string(n) && strconv.FormatFloat(f, 'f', -1, 64) != string(n) {
				rounded[f] = n
			}
		}
	}
	if len(rounded) == 0 {
		return nil
	}
	if n := findFloat(reflect.ValueOf(value), rounded, depthMax); n != "" {
		return fmt.Errorf("a float64 cannot hold %.40s exactly; decode it into an int64, a json.Number or a big.Int", n)
	}
	return nil
}

func hasManyDigits(data []byte) bool {
	digits := 0
	for _, b := range data {
		if b < '0' || b > '9' {
			digits = 0
		} else if digits++; digits > exactDigits {
			return true
		}
	}
	return false
}

// findFloat returns the integer of a float in v that is in rounded, or an empty string.
func findFloat(v reflect.Value, rounded map[float64]json.Number, depth int) (found json.Number) {
	switch kind := v.Kind(); {
	case depth == 0:
	case kind == reflect.Float64:
		return rounded[v.Float()]
	case kind == reflect.Pointer, kind == reflect.Interface:
		return findFloat(v.Elem(), rounded, depth-1)
	case kind == reflect.Struct:
		for i := 0; i < v.NumField() && found == ""; i++ {
			if f := v.Type().Field(i); f.Anonymous || f.IsExported() && f.Tag.Get("json") != "-" {
				found = findFloat(v.Field(i), rounded, depth-1)
			}
		}
	case kind == reflect.Map, kind == reflect.Slice, kind == reflect.Array:
		for _, item := range v.Seq2() {
			if found = findFloat(item, rounded, depth-1); found != "" {
				break
			}
		}
	}
	return found
}
