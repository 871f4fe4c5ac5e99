package rpc

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// This file lets an application run its recoveries before it serves users, and announces that to the callers. They then
// excuse an instance that starts.

// appStart is the part of an App that concerns its start. Service.mu guards it.
type appStart struct {
	awaits       bool // see Hello.awaits_recoveries
	isRecovering bool // as the application has last learned
}

// awaitsRecoveries is false for a Hello without a date, because the sidecar cannot know what such a worker has missed.
func awaitsRecoveries(hello *starlingv1.Hello) bool {
	return hello.GetAwaitsRecoveries() && (hello.GetStartedAt() != 0 || hello.GetLastNodeId() != "")
}

// reportRecoveringLocked sends Recovering after a change.
func (a *App) reportRecoveringLocked() {
	if !a.startup.awaits {
		return
	}
	isRecovering := a.worker.IsRecovering()
	for method := range a.registered.recoveries { // any order: one is enough
		// The first recovery that an application names takes effect a moment later, when the node's entry has it.
		isRecovering = isRecovering || (a.worker.IsBehind(method) && a.recoveriesLocked()[method] == "")
	}
	if isRecovering != a.startup.isRecovering {
		a.startup.isRecovering = isRecovering
		frame := &starlingv1.ServerFrame_Recovering{Recovering: &starlingv1.Recovering{Active: isRecovering}}
		a.putLocked(item{size: frameSize, frame: &starlingv1.ServerFrame{Frame: frame}})
	}
}

// recoveredGroupsLocked returns the instances.RecoveredGroup of each method that has one, sorted.
func (s *Service) recoveredGroupsLocked() (groups []string) {
	if !slices.ContainsFunc(s.apps, func(a *App) bool { return a.startup.awaits }) {
		return nil
	}
	s.readRecoveriesLocked()
	for _, method := range sortedKeys(s.declared.recoveries) {
		mayServeOldData := func(a *App) bool {
			return !a.startup.awaits || !a.hasOwnStateLocked(method) || !a.serves(a.recoveriesLocked()[method])
		}
		group, serving := instances.RecoveredGroup+method, s.methods[method]
		if len(serving) > 0 && len(group) <= protocol.MaxName && !slices.ContainsFunc(serving, mayServeOldData) {
			groups = append(groups, group)
		}
	}
	return groups
}

// addRecoveredLocked adds those groups to the others of the node, as far as there is room.
func (s *Service) addRecoveredLocked(groups []string) []string {
	s.recoveredGroups = s.recoveredGroupsLocked()
	fitting := s.recoveredGroups[:min(len(s.recoveredGroups), max(protocol.MaxGroups-len(groups), 0))]
	if len(fitting) == 0 {
		return groups
	}
	return unique(slices.Concat(groups, fitting))
}

// followRecoveriesLocked acts on a change of the member list, in which any member can name a new recovery.
func (s *Service) followRecoveriesLocked() {
	for _, a := range s.apps {
		a.stepCatchUpLocked()
	}
	if !s.closed && !slices.Equal(s.recoveredGroups, s.recoveredGroupsLocked()) {
		s.announceLocked()
	}
}

// SpareRecovery reports whether each application of a recovery has begun it after some time, as at its start. The
// caller must then take the recovery of this instance for done.
func (s *Service) SpareRecovery(recovery string, missedAt time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	needsIt := func(a *App) bool { return !a.worker.HasRecoveredSince(recovery, missedAt) }
	if len(s.methods[recovery]) == 0 || slices.ContainsFunc(s.methods[recovery], needsIt) {
		return false
	}
	s.catchUp.Spared(time.Now(), recovery)
	return true
}
