// Package quota divides the limits of a sidecar between the users of the machine, so that the applications of one user cannot keep those
// of another from working. It needs no configuration. It decides; it does not read a clock, and has no lock.
package quota

// Users counts how much of something each user has. One user can have all up to the limit. Then others can have a quarter of the limit in
// addition, and so on. So there is always something left for one more user, and all users together have at most about a third more than
// the limit.
type Users struct {
	limit int
	total int
	used  map[uint32]int
}

// New returns an empty Users with the limit of one user.
func New(limit int) *Users { return &Users{limit: limit, used: map[uint32]int{}} }

// Take adds one to what a user has. It returns false, and adds nothing, if the user has reached its limit.
func (u *Users) Take(uid uint32) bool {
	if u.Full(uid) {
		return false
	}
	u.used[uid]++
	u.total++
	return true
}

// Full reports whether a user has reached its limit.
func (u *Users) Full(uid uint32) bool {
	own := u.used[uid]
	return own >= Limit(u.limit, u.total-own)
}

// Give takes one from what a user has.
func (u *Users) Give(uid uint32) {
	u.total--
	if u.used[uid]--; u.used[uid] == 0 {
		delete(u.used, uid)
	}
}

// Of returns how much a user has.
func (u *Users) Of(uid uint32) int { return u.used[uid] }

// Limit returns how much one user can have while the others have a number together.
func Limit(limit, others int) int { return limit - others*3/4 }
