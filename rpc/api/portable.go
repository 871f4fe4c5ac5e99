package api

import (
	"bytes"
	"strconv"
	"unicode/utf16"
)

// levelsMax is how deep a JSON payload can be nested. Common parsers accept 64 to 1,000 levels.
const levelsMax = 50

// isPortable reports whether all common parsers can read a valid JSON text. A response can have the payloads of many nodes, and a
// parser that cannot read one of them rejects the whole response. So one application could keep others from receiving any results.
func isPortable(text []byte) bool {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '{' || c == '[':
			if depth++; depth > levelsMax {
				return false
			}
		case c == '}' || c == ']':
			depth--
		case c == '"':
			end := i + 1
			for ; text[end] != '"'; end++ {
				if text[end] == '\\' {
					end++
				}
			}
			if !hasPairs(text[i:end]) {
				return false
			}
			i = end
		case c == '-' || '0' <= c && c <= '9':
			end := i + 1
			for end < len(text) && bytes.IndexByte([]byte("+-.0123456789eE"), text[end]) >= 0 {
				end++
			}
			const alwaysFits = 300 // digits, without an exponent
			if n := text[i:end]; len(n) > alwaysFits || bytes.ContainsAny(n, "eE") {
				if _, err := strconv.ParseFloat(string(n), 64); err != nil {
					return false
				}
			}
			i = end - 1
		}
	}
	return true
}

// hasPairs reports whether each surrogate in the escape sequences of a JSON string belongs to a pair. Others are no text.
func hasPairs(s []byte) bool {
	for i := bytes.IndexByte(s, '\\'); i >= 0 && i < len(s); i++ {
		if s[i] != '\\' {
			continue
		}
		if r := escaped(s[i:]); utf16.IsSurrogate(r) {
			i += 6
			if utf16.DecodeRune(r, escaped(s[min(i, len(s)):])) == '\uFFFD' {
				return false
			}
			i += 5
			continue
		}
		i++ // the escaped character
	}
	return true
}

// escaped returns the code of the escape sequence \uXXXX at the beginning of s, or 0.
func escaped(s []byte) rune {
	if len(s) < 6 || s[0] != '\\' || s[1] != 'u' {
		return 0
	}
	code, _ := strconv.ParseUint(string(s[2:6]), 16, 16)
	return rune(code)
}
