package rpc

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/api/instances"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The overlay calls members. This file extends a call to the instances that discovery lists, with the rules of package
// instances.

var noList = &instances.List{}

// Instances returns the present members and missing instances. Any goroutine may call it, with or without Service.mu.
func (s *Service) Instances() *instances.Table {
	roster, list := s.mesh.Roster(), s.cfg.instanceList()
	table := s.table.Load()
	if table == nil || table.Roster != roster || table.List != list {
		table = instances.Compare(time.Now(), roster, list)
		s.table.Store(table)
	}
	return table
}

// instanceList returns what discovery lists.
func (c *Config) instanceList() *instances.List {
	if c.Instances == nil {
		return noList
	}
	return c.Instances()
}

func (c *Config) confirmInstances() bool { return c.ConfirmInstances == nil || c.ConfirmInstances() }

// SelectorOf returns the instances that a call with these targets is for, or nil if such a call would be refused.
func (s *Service) SelectorOf(t *starlingv1.Selector) *instances.Selector {
	sel, err := selectorOf(s.members(), s.Instances(), t)
	if err != nil {
		return nil
	}
	return &sel
}

// selectorOf translates the selector of a request, except for its sample.
func selectorOf(l *members.List, table *instances.Table, t *starlingv1.Selector) (instances.Selector, *api.Error) {
	published, err := selectionOf(l, t)
	sel := instances.Selector{
		Selector: published, Workload: t.GetWorkload(), Labels: t.GetLabels(), Require: instances.Require(t.GetRequire()),
		WholeWorkloads: t.GetWholeWorkloads() && table.HasPods(), Processes: processesOf(l, t.GetNodes()),
	}
	switch {
	case err != nil:
	case sel.Require != "" && !sel.Require.IsValid():
		err = api.Errorf(api.BadRequest, "targets.require is %.40q; it must be members, serving or all", sel.Require)
	case !instances.ValidWorkload(sel.Workload):
		err = api.Errorf(api.BadRequest, "targets.workload is %.80q; write a name, or deployment/NAME, statefulset/NAME "+
			"or daemonset/NAME", sel.Workload)
	case len(sel.Labels) > 0 && !table.HasLabels() && table.List.Unanswered == "":
		err = api.Errorf(api.BadRequest, "targets.labels is set, but no discovery source knows labels; on Kubernetes, "+
			"select a workload, or set discovery.resource to pods")
	}
	return sel, err
}

// processesOf returns instances.Selector.Processes for a list of names and IDs.
func processesOf(l *members.List, nodes []string) map[string]*protocol.Member {
	if len(nodes) == 0 || len(nodes) > protocol.MaxSelectIDs {
		return nil
	}
	byName := map[string]*protocol.Member{}
	for _, node := range nodes {
		i := l.Find(node)
		if i < 0 {
			continue
		}
		m := l.Roster.Members[i]
		if other := byName[m.Entry.Name]; other == nil || m.Entry.Started > other.Entry.Started {
			byName[m.Entry.Name] = m
		}
	}
	for _, node := range nodes {
		delete(byName, node) // a name includes each of its processes
	}
	return byName
}

// membersOf returns a selector for the overlay that selects the same members.
func membersOf(table *instances.Table, sel *instances.Selector) protocol.Selector {
	if !sel.NeedsTable() {
		return sel.Selector
	}
	named := protocol.Selector{IDs: []peer.ID{}, Draining: true}
	for _, i := range table.Select(time.Now(), sel) {
		if !i.IsMissing(time.Now()) {
			named.IDs = append(named.IDs, i.Member.Entry.ID)
		}
	}
	return named
}

// missingOf describes the missing instances that match a selector.
func missingOf(table *instances.Table, sel *instances.Selector) (list []*starlingv1.MissingInstance) {
	now := time.Now()
	missing := table.Missing(now)
	if len(missing) == 0 {
		return nil
	}
	matches := table.Matcher(now, sel)
	for _, i := range missing {
		if _, reason := i.Absence(now); matches(i) {
			list = append(list, &starlingv1.MissingInstance{
				Name: i.Name, Address: i.Address(), State: string(i.State(now)), Reason: reason,
				ListedSeconds: now.Sub(i.Record.Since).Seconds(),
			})
		}
	}
	return list
}

// MissingInstances returns what Instances().Missing returns. It needs no table if discovery lists nothing.
func (s *Service) MissingInstances() []*instances.Instance {
	if !s.cfg.instanceList().HasEntries() {
		return nil
	}
	return s.Instances().Missing(time.Now())
}

// Missing describes all missing instances.
func (s *Service) Missing() []*starlingv1.MissingInstance {
	if len(s.MissingInstances()) == 0 {
		return nil
	}
	return missingOf(s.Instances(), &instances.Selector{})
}

// targets selects the nodes of a call.
func (s *Service) targets(o *order, t *starlingv1.Selector) (err *api.Error) {
	list, table, method := s.members(), s.Instances(), o.call.Request.Method
	o.selector, err = selectorOf(list, table, t)
	if err != nil {
		return err
	}
	o.snapshot, o.call.Select = s.snapshot(list), o.selector.Selector
	if t.GetSample() > 0 {
		o.isSample = true
		among := membersOf(table, &o.selector)
		o.call.Select.IDs = list.Sample(&among, int(t.GetSample()))
		o.selector.IDs = o.call.Select.IDs
	}
	if o.kind == kindAbcast && o.selector.NeedsTable() {
		for _, i := range missingOf(table, &o.selector) {
			o.absent = append(o.absent, i.GetName())
		}
	}
	// The other built-in methods concern only the sidecars.
	if o.oneWay || api.BuiltIn(method) && method != PingMethod && o.plan == nil {
		o.call.Select = membersOf(table, &o.selector)
		return nil
	}
	now := time.Now()
	o.stops = &s.stops
	o.selector.Predecessors = !o.isSample
	choosesRule := o.selector.Require != "" && o.selector.Require != instances.RequireMembers
	o.selector.AwaitsServing = !o.isSample && (choosesRule || o.asksToWait)
	o.table, o.selector.Require = table, cmp.Or(o.selector.Require, table.DefaultRequire(method))
	o.isFollowed = s.follows(o)
	o.awaitsReturns = o.kind != kindAbcast && (o.isFollowed || o.selector.AwaitsServing)
	o.restarting = table.Restarting(now, o.stops, &o.selector, method)
	o.isRepeated = o.isFollowed && o.kind == kindAbcast && s.cfg.Reporter.Repeats(method)
	o.hanging = s.hangingFor(o)
	switch {
	case o.plan != nil:
	case o.returning(now, table) != nil:
		o.plan = &plan{}
	case o.hanging == nil && table.IsPlain(now, &o.selector):
	case o.kind != kindAbcast:
		o.plan = &plan{}
	default:
		o.nameTargets(now)
	}
	if o.plan != nil {
		return nil
	}
	o.noteList()
	// A listed instance needs a result, also if it leaves before the call starts. So does one whose sidecar is replaced
	// by then, because the successor has no methods and groups yet.
	if table.List.HasEntries() || (!o.isSample && (o.selector.Handler != "" || o.selector.Group != "")) {
		o.call.Known = &table.Targets
		o.call.KnownAt = now
	}
	return nil
}

// noteList marks the call as incomplete if it is for instances that no source has listed yet.
func (o *order) noteList() {
	if o.selector.IDs == nil {
		o.snapshot.Incomplete = cmp.Or(o.snapshot.GetIncomplete(), o.table.List.Incomplete())
	}
}

// nameTargets lists the targets of an abcast. It has one place in the order of its topic, so it cannot wait for a
// missing instance. Without the list, an instance that is reported as not executed could get it from another node.
func (o *order) nameTargets(now time.Time) {
	o.hasHeir = o.table.HasHeir(now, &o.selector)
	o.call.Select = protocol.Selector{IDs: []peer.ID{}, Draining: true}
	for _, i := range o.table.Select(now, &o.selector) {
		if !i.IsMissing(now) && !o.hanging[i.Name] {
			o.call.Select.IDs = append(o.call.Select.IDs, i.Member.Entry.ID)
			continue
		}
		o.missing = append(o.missing, i)
		if o.hasHeir && !slices.Contains(o.absent, i.Name) { // it still needs its gap
			o.absent = append(o.absent, i.Name)
		}
	}
}

// noteLeftOutLocked names the members that have been down for too long to be targets. Call it after the targets were
// selected, or else a member can be neither.
func (s *Service) noteLeftOutLocked(c *call) {
	if c.table == nil {
		return
	}
	c.leftOut = s.leftOut.Of(time.Now(), c.table, &c.selector)
}

// reportMissingLocked gives results to the missing instances of a call without a plan.
func (s *Service) reportMissingLocked(c *call) {
	for _, i := range c.missing {
		if c.hanging[i.Name] {
			s.notSentLocked(c, i, protocol.NotAttempted, whyHanging)
			continue
		}
		verdict, reason := i.Absence(time.Now())
		s.notSentLocked(c, i, verdict, reason)
	}
}

// notSentLocked gives a result to an instance that the request cannot have reached.
func (s *Service) notSentLocked(c *call, i *instances.Instance, verdict protocol.Verdict, reason string) {
	v := &protocol.CallVerdict{
		Ref: c.ref, Name: i.Name, Verdict: verdict, Executed: protocol.ExecutedNo, Stage: protocol.StageNotSent,
		Reason: reason, Elapsed: time.Since(c.started),
	}
	if i.Member != nil {
		v.Node = i.Member.Entry.ID
	}
	s.callVerdictLocked(v)
}

// judgeLocked sets the state of a result, and whether it counts for the outcome.
func (s *Service) judgeLocked(c *call, v *protocol.CallVerdict, nv *starlingv1.NodeVerdict) {
	code := v.Result.Code
	before := c.table.Named(nv.GetName())
	// What an earlier sidecar has announced is no longer true of an instance whose next one has replied.
	isSuccessor := before != nil && before.Member != nil && before.Member.Entry.ID.String() != nv.GetNodeId()
	if now := s.Instances().Named(nv.GetName()); isSuccessor && now != nil && api.Succeeded(nv) {
		nv.State = string(now.State(time.Now()))
		return
	}
	if before != nil && api.Succeeded(nv) {
		nv.State = string(before.State(c.started))
		return
	}
	// An instance can begin to terminate during the call, so a failure needs the present state.
	table := s.Instances()
	after := table.Named(nv.GetName())
	if after == nil && before == nil {
		// The overlay calls a new member a moment before the table has it. If each listed instance has a member, the
		// list does not have this one.
		if code != protocol.CodeNeverServed || !table.IsComplete() {
			return
		}
		after = &instances.Instance{Name: nv.GetName()}
	}
	if after == nil {
		after = table.Current(before)
	}
	if c.selector.AwaitsServing {
		after = c.updated(after, table, v)
	}
	state, counts := c.selector.Require.Judge(time.Now(), &instances.Failure{
		Verdict: nv.GetVerdict(), Code: code, Reason: nv.GetReason(), Before: cmp.Or(before, after), After: after,
		IsListWhole: table.List.IsWhole, WasServed: table.WasServed(nv.GetName(), v.Node, c.call.Request.Method),
	})
	nv.State, nv.Excused = string(state), !counts && !api.Succeeded(nv)
}

// updated returns an instance with what the overlay has learned a moment before the table.
func (c *call) updated(i *instances.Instance, table *instances.Table, v *protocol.CallVerdict) *instances.Instance {
	newer := *i
	switch m := c.roster.Get(v.Node); {
	case v.Result.Code == protocol.CodeNeverServed && table.Roster.Get(v.Node) == nil:
		newer.Member = nil // the end of its predecessor does not excuse a new sidecar
	case m != nil && m.Status == protocol.StatusLeft:
		newer.Member = m // its last entry shows whether the whole instance has ended
	}
	return &newer
}

// hasMethod reports whether a member can serve a call. A sidecar joins a moment before its applications connect.
func hasMethod(m *protocol.Member, method string) bool {
	return api.BuiltIn(method) || slices.Contains(m.Entry.Handlers, method)
}

// target selects the one node of a call.
func (s *Service) target(o *order, r interface {
	GetNode() string
	GetKey() *starlingv1.Key
},
) *api.Error {
	list := s.members()
	find := func() (int, *api.Error) { return list.Select(r.GetNode()) }
	if r.GetKey() != nil {
		o.doubt = s.cfg.Life.State().Lacks(life.Members)
		find = func() (int, *api.Error) { return selectOwner(list, r.GetKey(), o.call.Request.Method) }
	}
	i, err := find()
	if err != nil {
		return err
	}
	o.call.Select.IDs = []peer.ID{list.Roster.Members[i].Entry.ID}
	return nil
}

// selectionOf translates the selector of a request for the overlay, except for its sample.
func selectionOf(l *members.List, t *starlingv1.Selector) (protocol.Selector, *api.Error) {
	sel := protocol.Selector{
		Zone: t.GetZone(), Group: t.GetGroup(), Handler: t.GetHandler(), Tags: protocol.TagList(t.GetTags()), NotSelf: t.GetExcludeSelf(),
		Draining: true, // see newOrder
	}
	if n := len(t.GetNodes()); n > protocol.MaxSelectIDs {
		return sel, api.Errorf(api.BadRequest, "targets.nodes has %d entries; the limit is %d", n, protocol.MaxSelectIDs)
	}
	if over := sel.Excess(); len(over) > 0 {
		return sel, api.Errorf(api.BadRequest, "targets.%s %s", over[0].Field, over[0])
	}
	seen := make(map[int]bool, len(t.GetNodes()))
	for _, node := range t.GetNodes() {
		i, err := l.Select(node)
		if err != nil {
			return sel, err
		}
		if !seen[i] {
			seen[i] = true
			sel.IDs = append(sel.IDs, l.Roster.Members[i].Entry.ID)
		}
	}
	return sel, nil
}

// selectOwner returns the index of the member that owns a key, among the members of its group that serve the method. An empty group or
// method means all members.
func selectOwner(l *members.List, key *starlingv1.Key, method string) (int, *api.Error) {
	sel := protocol.Selector{Group: key.GetGroup(), Handler: method}
	if api.BuiltIn(method) {
		sel.Handler = "" // all members serve it
	}
	i := l.Owner(&sel, key.GetKey())
	if i < 0 {
		return -1, api.Errorf(api.NoOwner, "no member can own the key: no alive member%s%s", quoted(" of the group ", key.GetGroup()), quoted(" serves the method ", sel.Handler))
	}
	return i, nil
}

func quoted(before, name string) string {
	if name == "" {
		return ""
	}
	return before + fmt.Sprintf("%.40s", name)
}
