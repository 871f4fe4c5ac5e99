package api

import "context"

type userKey struct{}

// WithUser returns a context for the requests of a user of this machine.
func WithUser(ctx context.Context, uid uint32) context.Context {
	return context.WithValue(ctx, userKey{}, uid)
}

// UserOf returns the user of WithUser.
func UserOf(ctx context.Context) uint32 {
	uid, _ := ctx.Value(userKey{}).(uint32)
	return uid
}
