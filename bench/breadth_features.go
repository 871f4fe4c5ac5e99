package main

import (
	"regexp"
	"slices"

	"github.com/starlingmesh/starling/bench/features"
)

// A feature is one kind of operation. It has a row for each of its values, ways and counts.
type feature struct {
	name    string
	ways    []way
	values  []features.Value
	peer    *system // does the same work; nil if none does
	prepare preparation

	// count is the number of the items that counted names. The feature is also measured with ten times as many. 0: it
	// has no count.
	count   int
	counted string
	perItem bool // an operation touches all items, so the figures are those of one item

	// operations is their number in a round, if time must not decide it: because each adds an item, or because the
	// limit for writes would slow down the later rounds.
	operations int
	// lingers is set if an agent causes work for the sidecars even while others are measured.
	lingers bool
}

// growth is the factor between the two counts of a feature.
const growth = 10

var (
	smallValue  = []features.Value{features.Small}
	mediumValue = []features.Value{features.Medium}
	allValues   = []features.Value{features.Small, features.Medium, features.Large}

	entryWays = librariesAnd(viaHTTP, viaCommand)
)

var allFeatures = []feature{
	{name: "call", prepare: calling, peer: natsPeer, values: allValues,
		ways: librariesAnd(viaHTTP, viaRoute, viaHandle, viaCommand)},
	{name: "multicall", prepare: multicalling, peer: natsPeer, values: allValues,
		ways: librariesAnd(viaHTTP, viaRoute, viaGateway, viaHandle, viaCommand)},
	{name: "abcast", prepare: sending("abcast", "register"), peer: natsPeer, values: allValues,
		ways: librariesAnd(viaHTTP, viaRoute, viaHandle, viaCommand)},
	{name: "publish", prepare: sending("publish", "subscribe"), peer: natsPeer, values: allValues,
		ways: librariesAnd(viaHTTP, viaSubscribe, viaCommand)},
	{name: "burst", prepare: sending("burst", "subscribe"), peer: natsPeer, values: allValues, ways: librariesAnd()},
	{name: "members", prepare: listingMembers, values: smallValue, ways: librariesAnd(viaHTTP, viaCommand)},

	withManyEntries(feature{name: "put", prepare: putting}),
	withLargeEntries(feature{name: "put", prepare: putting, operations: 3}),
	withManyEntries(feature{name: "get", prepare: reading("get")}),
	withLargeEntries(feature{name: "get", prepare: reading("get")}),
	withManyEntries(feature{name: "prefix", prepare: reading("prefix")}),
	withLargeEntries(feature{name: "prefix", prepare: reading("prefix")}),
	withManyEntries(feature{name: "list", prepare: reading("list"), perItem: true}),
	withLargeEntries(feature{name: "list", prepare: reading("list"), perItem: true}),
	withManyEntries(feature{name: "mirror", prepare: reading("mirror"), perItem: true}),
	withLargeEntries(feature{name: "mirror", prepare: reading("mirror"), perItem: true}),
	withManyEntries(feature{name: "watch", prepare: watching, lingers: true}),
	withLargeEntries(feature{name: "watch", prepare: watching, lingers: true, operations: 3}),

	{name: "subscribe", prepare: adding("subscribe"), peer: natsPeer, values: smallValue, ways: librariesAnd(),
		count: 1000, counted: "topics", operations: 75, lingers: true},
	// With the default limit, a node has at most 1,024 methods.
	{name: "register", prepare: adding("register"), peer: natsPeer, values: smallValue, ways: librariesAnd(),
		count: 80, counted: "methods", operations: 8, lingers: true},
	{name: "hold", prepare: adding("hold"), values: smallValue, ways: librariesAnd(),
		count: 500, counted: "held entries", operations: 40, lingers: true},
	{name: "workers", prepare: multicalling, peer: natsPeer, values: smallValue, ways: librariesAnd(viaHTTP),
		count: 4, counted: "workers", perItem: true},

	{name: "list next to a bucket", prepare: listingBesideBucket, values: smallValue, ways: []way{viaGo, viaHTTP},
		count: 1000, counted: "entries in the other bucket"},
	{name: "put next to mirrors", prepare: puttingBesideMirrors, values: smallValue, ways: []way{viaGo},
		count: 10, counted: "idle mirrors of another bucket"},
	{name: "put next to AwaitEntries", prepare: puttingBesideAwait, values: smallValue, ways: []way{viaGo},
		count: 1000, counted: "writes during the wait", operations: 75},
}

func featureNames() (all []string) {
	for _, f := range allFeatures {
		all = append(all, f.name)
	}
	return slices.Compact(all)
}

func withManyEntries(f feature) feature { return withEntries(f, smallValue, 500) }

func withLargeEntries(f feature) feature { return withEntries(f, mediumValue, 3) }

func withEntries(f feature, values []features.Value, count int) feature {
	f.peer = redisPeer
	f.ways = entryWays
	f.values = values
	f.count = count
	f.counted = "entries"
	return f
}

// counts returns the numbers of items with which the feature is measured.
func (f feature) counts() []int {
	if f.count == 0 {
		return []int{0}
	}
	return []int{f.count, growth * f.count}
}

// A featureCase is a way with a value.
type featureCase struct {
	way   way
	value features.Value
}

// cases returns those whose rows the pattern selects.
func (f feature) cases(pattern *regexp.Regexp) (selected []featureCase) {
	for _, value := range f.values {
		for _, w := range f.ways {
			if pattern.MatchString(f.row(featureCase{w, value}, 0).name()) {
				selected = append(selected, featureCase{w, value})
			}
		}
	}
	return selected
}

// row returns a row without figures.
func (f feature) row(c featureCase, count int) breadthRow {
	return breadthRow{Feature: f.name, Value: c.value.Name, Interface: c.way.name, Count: count, Counted: f.counted}
}
