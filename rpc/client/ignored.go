package client

import "sync/atomic"

// optionSet is a set of the options that a caller relies on, so that a request must not ignore them silently.
type optionSet uint32

const (
	optionExpect optionSet = 1 << iota
	optionRetry
	optionBatch
	optionOwner
)

// optionUses has the order of the constants.
var optionUses = [...]struct{ name, requests string }{
	{"Expect", "Multicall, and to Abcast and Publish with a confirmation"},
	{"RetryIfNotExecuted", "Call, and to Multicall without Batch"},
	{"Batch", "Multicall and MulticallStream"},
	{"OwnerOf", "Call and Cast"},
}

// warnedOptions is the optionSet that any client of the process has warned of.
var warnedOptions atomic.Uint32

// usedOptions returns the options that apply to a message without a confirmation.
func (m *message) usedOptions() optionSet {
	if m.cast {
		return optionOwner
	}
	return 0
}

// newlyIgnored returns the options that are set, are not used, and have caused no warning yet.
func (o *callOptions) newlyIgnored(used optionSet) optionSet {
	var given optionSet
	for n, isSet := range [len(optionUses)]bool{o.expect > 0, o.retry, o.multicall.GetRolling() != nil, o.key != ""} {
		if isSet {
			given |= 1 << n
		}
	}
	return given &^ used &^ optionSet(warnedOptions.Load())
}

// warnOfIgnored warns of the options that a request does not use, once for each option.
func (c *Client) warnOfIgnored(o *callOptions, request string, used optionSet) {
	ignored := uint32(o.newlyIgnored(used))
	if ignored == 0 {
		return
	}
	ignored &^= warnedOptions.Or(ignored) // another goroutine can be faster
	for n, option := range optionUses {
		if ignored&(1<<n) != 0 {
			c.warnOfMistake("client." + option.name + " is ignored by " + request + "; it applies to " + option.requests)
		}
	}
}

// warnOfMistake logs a mistake in the application's code, even if the application has not set Options.Log.
func (c *Client) warnOfMistake(text string) {
	c.loud().Warn(text) //nolint:sloglint // each text appears once in a process
}
