package forward

// parseShort parses the usual response of an application in a fraction of the time that package net/http needs. It reports whether data is
// exactly one response with a status of 2xx and a known length, on a connection that stays open. Every other response, and everything
// unusual in a header, is left to net/http. The results are parts of data.
func parseShort(data []byte) (mediaType, body []byte, ok bool) {
	const prefix = "HTTP/1.1 20"
	line, data, ok := cutLine(data)
	if !ok || len(line) < len(prefix)+2 || string(line[:len(prefix)]) != prefix || !isDigit(line[len(prefix)]) || line[len(prefix)+1] != ' ' {
		return nil, nil, false
	}
	noContent, length := line[len(prefix)] == '4', -1
	for {
		if line, data, ok = cutLine(data); !ok {
			return nil, nil, false
		}
		if len(line) == 0 {
			return mediaType, data, noContent && length <= 0 && len(data) == 0 || !noContent && length == len(data)
		}
		switch name, value := cutHeader(line); {
		case isName(name, "content-length"):
			ok = length < 0
			length = parseLength(value)
			ok = ok && length >= 0
		case isName(name, "content-type"):
			ok, mediaType = mediaType == nil, value
		case isName(name, "connection"):
			ok = isName(value, "keep-alive")
		default:
			ok = len(name) > 0 && !isName(name, "transfer-encoding")
		}
		if !ok {
			return nil, nil, false
		}
	}
}

// cutLine returns the first line, if it has only printable ASCII characters and ends with CR LF.
func cutLine(data []byte) (line, rest []byte, ok bool) {
	for i, c := range data {
		if c < ' ' || c > '~' {
			if c == '\r' && i+1 < len(data) && data[i+1] == '\n' {
				return data[:i], data[i+2:], true
			}
			break
		}
	}
	return nil, nil, false
}

// cutHeader splits a header, and removes the spaces around its value. The name is empty unless it has only letters, digits and hyphens.
func cutHeader(line []byte) (name, value []byte) {
	i := 0
	for i < len(line) && (line[i] == '-' || isDigit(line[i]) || 'a' <= lower(line[i]) && lower(line[i]) <= 'z') {
		i++
	}
	if i == len(line) || line[i] != ':' {
		return nil, nil
	}
	for value = line[i+1:]; len(value) > 0 && value[0] == ' '; {
		value = value[1:]
	}
	for len(value) > 0 && value[len(value)-1] == ' ' {
		value = value[:len(value)-1]
	}
	return line[:i], value
}

// isName compares printable text with a name in lower case.
func isName(text []byte, name string) bool {
	if len(text) != len(name) {
		return false
	}
	for i, c := range text {
		if lower(c) != name[i] {
			return false
		}
	}
	return true
}

// parseLength returns a number of up to six digits, or -1.
func parseLength(text []byte) (n int) {
	if len(text) == 0 || len(text) > 6 {
		return -1
	}
	for _, c := range text {
		if !isDigit(c) {
			return -1
		}
		n = 10*n + int(c-'0')
	}
	return n
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// lower converts a letter to lower case. It keeps digits and hyphens, and makes no other printable character one of these.
func lower(c byte) byte { return c | 0x20 }
