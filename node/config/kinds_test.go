package config

import (
	"github.com/starlingmesh/starling/strategies"
)

func init() { Kinds = strategies.Kinds() } //nolint:gochecknoinits // before the first use of the configuration, also in tests
