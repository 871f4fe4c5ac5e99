package config

import (
	"github.com/starlingmesh/starling/strategies"
)

func init() { Kinds = strategies.Kinds() }
