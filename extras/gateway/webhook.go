package gateway

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file knows the webhooks of GitHub, GitLab, Gitea and Bitbucket. Each signature is an HMAC with SHA-256.

const (
	githubSignature    = "X-Hub-Signature-256" // sha256=HEX, of the body
	bitbucketSignature = "X-Hub-Signature"     // the same; GitHub has SHA-1 there, which is not accepted
	giteaSignature     = "X-Gitea-Signature"   // HEX, of the payload
	gitlabSignature    = "Webhook-Signature"   // v1,BASE64, as in the specification Standard Webhooks
	gitlabToken        = "X-Gitlab-Token"      //nolint:gosec // it names the header that has the secret itself

	// clockDoubt limits the age of a signature that includes the time, so that a recorded request soon becomes invalid.
	clockDoubt = 5 * time.Minute
)

var (
	signatureHeaders = []string{githubSignature, bitbucketSignature, giteaSignature, gitlabSignature}
	otherHookHeaders = []string{gitlabToken, "X-Github-Event", "X-Gitlab-Event", "X-Gitea-Event", "X-Event-Key"}
)

func hasAny(h http.Header, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return h.Get(name) != "" })
}

func isWebhook(r *http.Request) bool {
	return hasAny(r.Header, signatureHeaders) || hasAny(r.Header, otherHookHeaders)
}

// hasSignature reports whether one of the senders has signed the body with this secret.
func hasSignature(now time.Time, h http.Header, body []byte, secret string) bool {
	ofBody := sign([]byte(secret), body)
	for _, name := range []string{githubSignature, bitbucketSignature} {
		if digits, ok := strings.CutPrefix(h.Get(name), "sha256="); ok && isHexOf(digits, ofBody) {
			return true
		}
	}
	if digits := h.Get(giteaSignature); digits != "" && isHexOf(digits, sign([]byte(secret), giteaPayload(h, body))) {
		return true
	}
	return hasGitLabSignature(now, h, body, secret)
}

// giteaPayload returns what Gitea signs. Of a form, that is the value of its only field.
func giteaPayload(h http.Header, body []byte) []byte {
	if h.Get("Content-Type") != "application/x-www-form-urlencoded" {
		return body
	}
	form, err := url.ParseQuery(string(body))
	if err != nil || len(form) != 1 || len(form["payload"]) != 1 {
		return body
	}
	return []byte(form.Get("payload"))
}

// hasGitLabSignature checks the signature that GitLab makes with a signing token, which is whsec_ and a key in base64.
func hasGitLabSignature(now time.Time, h http.Header, body []byte, secret string) bool {
	encoded, isSigningToken := strings.CutPrefix(secret, "whsec_")
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !isSigningToken || err != nil || len(key) == 0 {
		return false
	}
	timestamp := h.Get("Webhook-Timestamp")
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || now.Sub(time.Unix(seconds, 0)).Abs() > clockDoubt {
		return false
	}
	sum := sign(key, []byte(h.Get("Webhook-Id")+"."+timestamp+"."), body)
	want := []byte("v1," + base64.StdEncoding.EncodeToString(sum))
	return slices.ContainsFunc(strings.Fields(h.Get(gitlabSignature)), func(given string) bool {
		return hmac.Equal([]byte(given), want)
	})
}

func sign(key []byte, parts ...[]byte) []byte {
	mac := hmac.New(sha256.New, key)
	for _, part := range parts {
		mac.Write(part)
	}
	return mac.Sum(nil)
}

// isHexOf compares in constant time.
func isHexOf(digits string, sum []byte) bool {
	given, err := hex.DecodeString(digits)
	return err == nil && hmac.Equal(given, sum)
}
