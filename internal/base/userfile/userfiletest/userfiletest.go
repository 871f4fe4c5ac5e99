// Package userfiletest saves a text in the ways that editors and shells do, for the tests of readers.
package userfiletest

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Ways has functions that save a text whose lines end with LF.
var Ways = map[string]func(text string) []byte{
	"LF":              func(s string) []byte { return []byte(s) },
	"CR":              func(s string) []byte { return []byte(strings.ReplaceAll(s, "\n", "\r")) },
	"CR LF":           func(s string) []byte { return []byte(crlf(s)) },
	"byte order mark": func(s string) []byte { return []byte("\ufeff" + s) },
	"UTF-16 LE":       func(s string) []byte { return wide(binary.LittleEndian, crlf(s)) },
	"UTF-16 BE":       func(s string) []byte { return wide(binary.BigEndian, s) },
}

func crlf(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }

func wide(order binary.AppendByteOrder, s string) (data []byte) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + s)) {
		data = order.AppendUint16(data, unit)
	}
	return data
}
