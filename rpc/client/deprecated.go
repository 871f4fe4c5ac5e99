package client

import "context"

// Answer is the former name of Results.
//
// Deprecated: Use [Results].
type Answer = Results

// MemberUpdate is a snapshot of the members, or changes. No function returns it.
//
// Deprecated: Use [MemberChange], which [Client.Watch] yields.
type MemberUpdate struct {
	Revision uint64
	Snapshot []Member
	Changes  []MemberChange
}

// Finish calls Drain.
//
// Deprecated: Use [Client.Drain].
func (c *Client) Finish(ctx context.Context) error { return c.Drain(ctx) }

// PathError is the error of FindSocket.
//
// Deprecated: The text of the error lists the sockets. Use [errors.Is] to check for a cause such as [io/fs.ErrPermission].
type PathError struct {
	Tried []TriedPath
}

// TriedPath is a socket that FindSocket tried.
//
// Deprecated: See [PathError].
type TriedPath struct {
	Path string
	From string // "option", "default", or the name of an environment variable
	Err  error
}

func (e *PathError) Error() string { return notFound(e.Tried).Error() }

// Unwrap returns the errors of all sockets.
func (e *PathError) Unwrap() []error {
	return convertAll(e.Tried, func(t TriedPath) error { return t.Err })
}
