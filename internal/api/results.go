package api

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/human"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Succeeded reports whether the handler replied, or the message was delivered.
func Succeeded(v *starlingv1.NodeVerdict) bool {
	return v.GetVerdict() == "replied" || v.GetVerdict() == "delivered"
}

// replyMax is how many characters of a reply a table shows.
const replyMax = 100

// DescribeResult returns the reply or the reason of a result in one line. It can contain control characters.
func DescribeResult(v *starlingv1.NodeVerdict) string {
	text := v.GetReason()
	switch {
	case v.GetError() != nil:
		text = v.GetError().GetCode() + ": " + v.GetError().GetMessage()
	case Succeeded(v):
		text = PayloadText(v.GetPayload().GetData(), v.GetPayload().GetContentType())
	}
	if v.GetExtra() {
		text = "(not a target of this call) " + text
	}
	text = strings.Join(strings.Fields(text), " ")
	if utf8.RuneCountInString(text) > replyMax {
		text = string([]rune(text)[:replyMax-1]) + "…"
	}
	return text
}

// PayloadText returns data as text, or describes it if it is not valid UTF-8.
func PayloadText(data []byte, contentType string) string {
	if utf8.Valid(data) {
		return string(data)
	}
	return fmt.Sprintf("%d bytes of %s", len(data), contentType)
}

// DescribeSummary returns the line below a table of results.
func DescribeSummary(s *starlingv1.Summary) string {
	return fmt.Sprintf("%d of %d replied; executed: %d yes, %d no, %d maybe; %s",
		s.GetReplied(), s.GetAsked(), s.GetExecutedYes(), s.GetExecutedNo(), s.GetExecutedMaybe(), human.Duration(s.GetElapsedSeconds()))
}
