------------------------------- MODULE State -------------------------------
(***************************************************************************)
(* How the entries of one node, the owner, reach the replicas on other     *)
(* nodes: broadcast updates that get lost or arrive in any order, pulls    *)
(* from any node, and an owner that others declare down and that returns.  *)
(* Replicas of different owners never affect each other, so one owner is   *)
(* enough. This is overlay/internal/state; each action names the function that it   *)
(* models. README.md lists what is left out, and why.                      *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS
    Keys,
    Nodes,      \* with a replica; the owner is not one of them
    Updates,    \* how many updates the owner sends
    Returns,    \* how often the owner returns after it was declared down
    Fault       \* "none", or the fault that is planted

VARIABLES
    log,        \* the owner's updates; update v changes version v-1 into v
    inc,        \* the owner's incarnation
    down,       \* the highest incarnation that any node has declared down; 0: none
    view,       \* node -> what its directory has about the owner
    rep,        \* node -> replica
    reply,      \* StateReplicas on their way, at most one
    shown,      \* node -> the highest version that it has ever shown
    sawDown     \* node -> the highest incarnation that its directory had as down

vars == <<log, inc, down, view, rep, reply, shown, sawDown>>

Symmetry == Permutations(Keys) \cup Permutations(Nodes)
Max(S) == CHOOSE x \in S : \A y \in S : y <= x
None == "none"

\* What the owner has at version v: key -> the version at which the entry was written; 0: no entry.
Entries(v) ==
    [k \in Keys |->
        LET changes == {i \in 1..v : log[i].key = k}
        IN IF changes = {} \/ ~log[Max(changes)].put THEN 0 ELSE Max(changes)]

Empty == [version |-> 0, inc |-> 0, entries |-> [k \in Keys |-> 0], visible |-> FALSE]

\* replica.go show: a hidden replica is shown when it has the incarnation that the directory has.
Show(r, w) ==
    [r EXCEPT !.visible =
        /\ w.up
        /\ r.version > 0
        /\ r.visible \/ r.inc >= w.inc \/ Fault = "show-at-once"]

\* Each change of a replica or of the directory goes through here.
Become(n, r, w) ==
    LET t == Show(r, w)
    IN /\ rep' = [rep EXCEPT ![n] = t]
       /\ view' = [view EXCEPT ![n] = w]
       /\ shown' = [shown EXCEPT ![n] = IF t.visible THEN Max({@, t.version}) ELSE @]
       /\ sawDown' = [sawDown EXCEPT ![n] = IF w.up THEN @ ELSE Max({@, w.inc})]

----------------------------------------------------------------------------
(* The owner (own.go).                                                     *)

\* Put, Delete
Write(k, put) ==
    /\ Len(log) < Updates
    /\ put \/ Entries(Len(log))[k] # 0
    /\ log' = Append(log, [key |-> k, put |-> put, inc |-> inc])
    /\ UNCHANGED <<inc, down, view, rep, reply, shown, sawDown>>

\* SetIncarnation: the owner learns that it was declared down.
Return ==
    /\ down >= inc /\ inc <= Returns
    /\ inc' = down + 1
    /\ log' = IF Fault = "return-silently" THEN log ELSE Append(log, [key |-> None, put |-> FALSE, inc |-> inc'])
    /\ UNCHANGED <<down, view, rep, reply, shown, sawDown>>

----------------------------------------------------------------------------
(* The directory.                                                          *)

\* A node cannot reach the owner and declares it down, whether it is alive or not.
Declare(n) ==
    /\ view[n].up
    /\ down' = Max({down, view[n].inc})
    /\ Become(n, rep[n], [inc |-> view[n].inc, up |-> FALSE])
    /\ UNCHANGED <<log, inc, reply>>

\* The owner's record reaches a node.
Hear(n) ==
    /\ view[n] # [inc |-> inc, up |-> inc > down]
    /\ Become(n, rep[n], [inc |-> inc, up |-> inc > down])
    /\ UNCHANGED <<log, inc, down, reply>>

----------------------------------------------------------------------------
(* Replicas (replica.go).                                                  *)

\* Update: any update may arrive at any moment, again, or never.
Update(n, v) ==
    /\ IF Fault = "skip-missing" THEN rep[n].version < v ELSE rep[n].version = v - 1
    /\ Become(n, [rep[n] EXCEPT !.version = v, !.inc = log[v].inc,
                  !.entries = [k \in Keys |-> IF log[v].key # k THEN @[k] ELSE IF log[v].put THEN v ELSE 0]], view[n])
    /\ UNCHANGED <<log, inc, down, reply>>

\* replica.go isObsolete: a replica whose incarnation has ended may be dropped, to save memory. A hidden replica can also
\* have a higher incarnation than the directory, because its update was faster. That one will be shown again.
Ended(n) == rep[n].inc < view[n].inc \/ (rep[n].inc = view[n].inc /\ ~view[n].up)
Forget(n) ==
    /\ rep[n].version > 0
    /\ ~rep[n].visible \/ Fault = "forget-shown"
    /\ Ended(n) \/ Fault \in {"forget-shown", "forget-hidden"}
    /\ Become(n, Empty, view[n])
    /\ UNCHANGED <<log, inc, down, reply>>

\* exchange.go pull: the response to a StatePull with version base, by a node with the replica r.
Response(r, base) ==
    [version |-> r.version, inc |-> r.inc, base |-> base,
     new |-> {k \in Keys : r.entries[k] > IF Fault = "omit-next" THEN base + 1 ELSE base},
     entries |-> r.entries,                             \* of the keys in new
     kept |-> {r.entries[k] : k \in Keys} \ (base + 1)..r.version]

\* The replica after a response. It may have received updates since it sent the pull.
Merged(r, m) ==
    [r EXCEPT !.version = m.version, !.inc = m.inc,
              !.entries = [k \in Keys |->
                  IF k \in m.new THEN m.entries[k]
                  ELSE IF @[k] \in m.kept \/ Fault = "keep-deleted" \/ (Fault = "keep-newer" /\ @[k] > m.base) THEN @[k]
                  ELSE 0]]

Owner == [version |-> Len(log), inc |-> inc, entries |-> Entries(Len(log)), visible |-> TRUE]

\* A node, or the owner, responds to a pull that n sent when it had the version base or a later one.
Respond(n, r, base) ==
    /\ reply = {}
    /\ base <= rep[n].version /\ r.version > base
    /\ reply' = {[to |-> n, m |-> Response(r, base)]}
    /\ UNCHANGED <<log, inc, down, view, rep, shown, sawDown>>

\* exchange.go replicas
Take(x) ==
    LET r == rep[x.to]
        newer == x.m.version > r.version \/ Fault = "take-older"
    IN /\ reply' = {}
       /\ IF newer /\ x.m.base <= r.version THEN Become(x.to, Merged(r, x.m), view[x.to])
          ELSE UNCHANGED <<view, rep, shown, sawDown>>
       /\ UNCHANGED <<log, inc, down>>

----------------------------------------------------------------------------
Init ==
    /\ log = <<>> /\ inc = 1 /\ down = 0
    /\ view = [n \in Nodes |-> [inc |-> 1, up |-> TRUE]]
    /\ rep = [n \in Nodes |-> Empty]
    /\ reply = {}
    /\ shown = [n \in Nodes |-> 0]
    /\ sawDown = [n \in Nodes |-> 0]

Next ==
    \/ \E k \in Keys : \E put \in BOOLEAN : Write(k, put)
    \/ Return
    \/ \E x \in reply : Take(x)
    \/ \E n \in Nodes :
        \/ Declare(n) \/ Hear(n) \/ Forget(n)
        \/ \E v \in 1..Len(log) : Update(n, v)
        \/ \E base \in 0..rep[n].version :
            \/ Respond(n, Owner, base)
            \/ \E o \in Nodes \ {n} : Respond(n, rep[o], base)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* What must hold. doc.go explains the promises.                           *)

R1_ReplicasAreExact ==
    \A n \in Nodes : rep[n].version > 0 =>
        /\ rep[n].entries = Entries(rep[n].version)
        /\ rep[n].inc = log[rep[n].version].inc

R2_NothingGoesBack ==
    \A n \in Nodes : rep[n].visible => rep[n].version >= shown[n]

\* What a node shows after it had the owner as down, the owner still had when it returned.
R3_ReturnsAreCurrent ==
    \A n \in Nodes : rep[n].visible =>
        /\ view[n].up
        /\ sawDown[n] > 0 => \E v \in 1..rep[n].version : log[v].inc > sawDown[n]

\* One response of the owner brings every replica up to date.
R4_OnePullIsEnough ==
    \A n \in Nodes : rep[n].version < Len(log) =>
        Merged(rep[n], Response(Owner, rep[n].version)).entries = Owner.entries

\* A replica that is up to date is shown if the directory is up to date too.
R4_AtRestAllShowTheSame ==
    \A n \in Nodes :
        rep[n].version = Len(log) /\ log # <<>> /\ inc > down /\ view[n].inc = inc /\ view[n].up => rep[n].visible
=============================================================================
