package link

import "slices"

// flow has the frames with one flowKey that wait.
type flow struct {
	key    flowKey
	class  class
	frames []Frame
}

// flows take turns. A connection can send only one long frame at a time, but short ones between its chunks. So a flow
// waits in one of two lines, by the size of its first frame. It is in neither while it has its turn.
type flows struct {
	byKey       map[flowKey]*flow
	short, long line
}

// line has flows in the order of their turns.
type line []*flow

func (l *line) pop() *flow {
	first := (*l)[0]
	*l = slices.Delete(*l, 0, 1)
	return first
}

func (s *flows) push(c class, key flowKey, frames ...Frame) {
	if f := s.byKey[key]; f != nil {
		f.frames = append(f.frames, frames...)
		return
	}
	if s.byKey == nil {
		s.byKey = map[flowKey]*flow{}
	}
	f := &flow{key: key, class: c, frames: slices.Clone(frames)}
	s.byKey[key] = f
	s.lineUp(f)
}

// lineUp lets a flow wait for its next turn, or removes it if it is empty.
func (s *flows) lineUp(f *flow) {
	switch {
	case len(f.frames) == 0:
		delete(s.byKey, f.key)
	case f.startsShort():
		s.short = append(s.short, f)
	default:
		s.long = append(s.long, f)
	}
}

func (f *flow) startsShort() bool { return len(f.frames) > 0 && f.frames[0].size() < bulkFrom }
