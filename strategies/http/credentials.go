package http

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// credentials holds what a request needs from files.
type credentials struct {
	tls           *tls.Config
	secret        string // the token or the password
	authorization string // the value of the header; empty without a secret
}

func (c Config) readCredentials() (login credentials, err error) {
	switch {
	case c.TokenFile != "":
		login.secret, err = readToken(c.TokenFile)
		login.authorization = "Bearer " + login.secret
	case c.Username != "":
		login.secret, err = userfile.ReadSecret(c.PasswordFile)
		login.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(c.Username+":"+login.secret))
	}
	if err == nil {
		login.tls, err = c.tlsConfig()
	}
	return login, err
}

// secrets returns the parts of a request that an error must not contain, even if the server repeats them.
func (h *HTTP) secrets(login credentials) []string {
	secrets := []string{login.secret, login.authorization, h.url.RawQuery}
	for pair := range strings.SplitSeq(h.url.RawQuery, "&") {
		_, value, _ := strings.Cut(pair, "=")
		decoded, _ := url.QueryUnescape(value) // an invalid value has no second form
		secrets = append(secrets, value, decoded)
	}
	for name, value := range h.cfg.Headers {
		// Errors name the server and the media types for their own reasons.
		if header := http.CanonicalHeaderKey(name); header != "Host" && header != "Accept" {
			secrets = append(secrets, value)
		}
	}
	return secrets
}

func (c Config) tlsConfig() (config *tls.Config, err error) {
	config = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: c.ServerName}
	if c.CAFile != "" {
		if config.RootCAs, _, err = userfile.ReadAuthorities(c.CAFile); err != nil {
			return nil, fmt.Errorf("ca_file: %w", err)
		}
	}
	if c.CertificateFile != "" {
		cert, err := userfile.ReadKeyPair(c.CertificateFile, c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("certificate_file, key_file: %w", err)
		}
		config.Certificates = []tls.Certificate{cert}
	}
	return config, nil
}

func readToken(path string) (string, error) {
	token, err := userfile.ReadSecret(path)
	if err == nil && (token == "" || !validHeader("Authorization", token)) {
		err = userfile.Errorf(path, 0, "the file is empty or has several lines; write only the token into it")
	}
	return token, err
}

// CheckFiles reads the files that the source needs, and returns their errors.
func (c Config) CheckFiles() error {
	_, err := c.tlsConfig()
	v := discovery.Validation{err}
	if c.TokenFile != "" {
		_, err := readToken(c.TokenFile)
		v.Check(err == nil, "token_file: %w", err)
	}
	if c.PasswordFile != "" {
		_, err := userfile.ReadSecret(c.PasswordFile)
		v.Check(err == nil, "password_file: %w", err)
	}
	return v.Err()
}
