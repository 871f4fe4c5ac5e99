//go:build !linux

package cli

import (
	"context"
	"syscall"
)

// EndsWithUs returns empty attributes, because this system cannot end a child with its parent.
func EndsWithUs() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

// ReapOrphans does nothing.
func ReapOrphans(context.Context) {}

// AdoptOrphans does nothing.
func AdoptOrphans(context.Context) {}
