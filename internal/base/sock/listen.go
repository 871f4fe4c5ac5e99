package sock

import (
	"errors"
	"fmt"
	"syscall"
)

// ExplainListen adds the remedy to the error for a port that is in use. key is the configuration key with the port.
func ExplainListen(err error, key string) error {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return err
	}
	return fmt.Errorf("%w; stop the sidecar or program that uses the port, or choose another port with the key `%s`",
		err, key)
}
