package gateway

import (
	"net/http"
	"testing"
	"time"
)

func TestTheExamplesThatGitHubAndAtlassianPublishAreValid(t *testing.T) {
	const secret = "It's a Secret to Everybody"
	for body, header := range map[string]http.Header{
		"Hello, World!": {"X-Hub-Signature-256": {"sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"}},
		"Hello World!":  {"X-Hub-Signature": {"sha256=a4771c39fbe90f317c7824e83ddef3caae9cb3d976c214ace1f2937e133263c9"}},
	} {
		if !hasSignature(time.Time{}, header, []byte(body), secret) {
			t.Errorf("%v is refused", header)
		}
	}
}
