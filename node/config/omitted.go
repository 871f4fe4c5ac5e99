package config

import "reflect"

// omitter is implemented by the options of a source in which an omitted key means something that no value expresses.
type omitter interface {
	// Omits reports whether such a key is not set.
	Omits(key string) bool
}

// isOmitted reports whether a field of a section has no value to show or to check.
func isOmitted(section reflect.Value, f reflect.StructField) bool {
	o, ok := reflect.TypeAssert[omitter](section)
	return ok && o.Omits(f.Tag.Get("yaml"))
}
