package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestEveryOptionOfASourceKeepsItsDefaultWithoutAValue(t *testing.T) {
	for _, k := range Kinds {
		for key := range fieldsOf(reflect.TypeOf(k.Defaults()).Elem()) {
			c := mustParse(t, fmt.Sprintf("discovery: {sources: [{kind: %s, %s: }]}", k.Name, key))
			if got := c.Discovery.Sources[0].Options; !reflect.DeepEqual(got, k.Defaults()) {
				t.Errorf("%s with an empty %s: got %+v, want the defaults", k.Name, key, got)
			}
		}
	}
}

func TestASourceCannotBeNamedCache(t *testing.T) {
	c := mustParse(t, "discovery: {sources: [{kind: announce, name: cache}]}")
	if err := c.Validate("f"); err == nil || !strings.Contains(err.Error(), `"cache" is reserved`) {
		t.Errorf("got %v, want an error about the name", err)
	}
}

func TestASecretThatLooksLikeAPlaceholderIsNotShown(t *testing.T) {
	t.Setenv("PASSWORD", "x${sesame")
	for _, source := range []string{"http, url: %q", "http, headers: {X-Key: %q}", "exec, environment: {KEY: %q}"} {
		for _, value := range []string{"${PASSWORD}", "$sesame", "{{sesame}}"} {
			_, err := Parse("f", fmt.Appendf(nil, "discovery: {sources: [{kind: "+source+"}]}", value))
			if err == nil || strings.Contains(err.Error(), "sesame") {
				t.Errorf("%s with %s: got %v, want an error without the secret", source, value, err)
			}
		}
	}
}
