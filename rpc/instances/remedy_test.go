package instances

import (
	"strings"
	"testing"
)

func TestTheProblemHasTheRemedyForEachKindOfName(t *testing.T) {
	const start = "; if the application still runs, start its sidecar; if it is retired, "
	mixed := LeftOut{Instances: []string{"a b", "c", "d:7827"}, Addressless: []string{"e:7827"}}
	many := LeftOut{Instances: strings.Split("abcdefghijklmnopqr", "")}
	shown := "a b c d e f g h i j k l m n o p"

	expect(t, "members and an entry", mixed.Problem(false),
		"no sidecar answers for a b c d:7827"+start+"run `starling forget 'a b' c` and remove d:7827 from the list")
	expect(t, "many, without a majority", many.Problem(true),
		"no sidecar answers for "+shown+" and 2 more"+start+"run `starling forget --force "+shown+"`")
	expect(t, "only an SRV target", LeftOut{Addressless: mixed.Addressless}.Problem(false), "")
}
