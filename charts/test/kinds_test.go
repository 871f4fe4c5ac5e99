package charttest

import (
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/strategies"
)

func init() { config.Kinds = strategies.Kinds() } //nolint:gochecknoinits // before the first use of the configuration, also in tests
