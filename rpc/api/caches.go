package api

import "time"

const (
	// CachePrefix, followed by the name of a cache, is its topic and its method. See CacheLease in session.proto.
	CachePrefix = "starling-cache."
	// CacheBound is how long a lease lasts, and how long the entries of a cache live without one.
	CacheBound = 5 * time.Second
)
