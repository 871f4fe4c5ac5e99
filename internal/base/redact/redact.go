// Package redact removes known secrets from text that another program has produced. It does not recognize a secret that
// the program has encoded or cut.
package redact

import (
	"slices"
	"strconv"
	"strings"
)

// Shorter lines and words of a secret stay, because their characters also occur in ordinary text.
const lineMin, wordMin = 4, 8

// Line returns a text on one line, without the secrets, their lines and their long words.
func Line(text string, secrets []string) string {
	parts := longWords(secrets)
	for _, secret := range secrets {
		for _, part := range append(strings.Split(secret, "\n"), secret) {
			if line := oneLine(part); len(line) >= lineMin {
				parts = append(parts, line)
			}
		}
	}
	return without(oneLine(text), parts)
}

// Error returns an error that wraps err, and whose text lacks the long words of the secrets. It is for messages that
// quote a part of their input.
func Error(err error, secrets []string) error {
	return &redactedError{text: without(err.Error(), longWords(secrets)), cause: err}
}

type redactedError struct {
	text  string
	cause error
}

func (e *redactedError) Error() string { return e.text }
func (e *redactedError) Unwrap() error { return e.cause }

func oneLine(text string) string {
	return strings.Join(strings.Fields(strings.ToValidUTF8(text, "?")), " ")
}

// longWords returns the words in each form that a message can give them: quoted, or in lower case like a host name.
func longWords(secrets []string) (forms []string) {
	for word := range strings.FieldsSeq(strings.Join(secrets, " ")) {
		if len(word) < wordMin {
			continue
		}
		for _, form := range []string{word, strings.ToLower(word)} {
			quoted := strconv.Quote(form)
			forms = append(forms, form, quoted[1:len(quoted)-1])
		}
	}
	return forms
}

func without(text string, parts []string) string {
	slices.SortFunc(parts, func(a, b string) int { return len(b) - len(a) }) // one can contain another
	for _, part := range parts {
		text = strings.ReplaceAll(text, part, "[redacted]")
	}
	return text
}
