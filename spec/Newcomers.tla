------------------------------ MODULE Newcomers ------------------------------
(***************************************************************************)
(* New nodes start on both sides of a partition (rpc/internal/members).    *)
(* Nodes are numbers, in the order of their start. Discovery withdraws     *)
(* no member.                                                              *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    Most,  \* nodes
    Fault  \* "none", or the fault that is planted

VARIABLES
    old,      \* the members before the split
    side,     \* the side of each node that has started
    counting  \* the nodes that are not provisional

vars == <<old, side, counting>>
Sides == {"left", "right"}

\* A side counts all old members, and its own new ones.
Known(s) == {n \in counting : n \in old \/ side[n] = s}
Unaware(s) == {n \in old : side[n] # s}
Youngest(nodes) == CHOOSE a \in nodes : \A b \in nodes : a >= b

\* provisional.go joinedMinority
JoinsMinority(s) ==
    \/ 2 * Cardinality(Unaware(s)) > Cardinality(Known(s))
    \/ 2 * Cardinality(Unaware(s)) = Cardinality(Known(s)) /\ Youngest(Known(s)) \in Unaware(s) /\ Fault # "both-halves"

Join(s) ==
    LET new == Cardinality(DOMAIN side) + 1
    IN /\ new <= Most
       /\ side' = [n \in 1..new |-> IF n = new THEN s ELSE side[n]]
       /\ counting' = IF JoinsMinority(s) /\ Fault # "all-count" THEN counting ELSE counting \cup {new}
       /\ UNCHANGED old

Init == \E size \in 1..Most : old = 1..size /\ counting = old /\ side \in [old -> Sides]

Spec == Init /\ [][\E s \in Sides : Join(s)]_vars

\* majority.go isMajorityOf, without the unsettled members
HasMajority(s) == 2 * Cardinality(Known(s) \ Unaware(s)) > Cardinality(Known(s))

D13_OneMajority == \E s \in Sides : ~HasMajority(s)
=============================================================================
