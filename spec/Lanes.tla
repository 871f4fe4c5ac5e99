-------------------------------- MODULE Lanes --------------------------------
(***************************************************************************)
(* One counter with one lane, which processes pass on when they leave.     *)
(* Copies and the lane travel separately, and each can be late or lost.    *)
(* This is overlay/internal/state/shared/lanes.go.                         *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    Processes,  \* numbers; the first one begins the lane
    Additions,  \* how many there are
    Fault       \* "none", or the fault that is planted

VARIABLES
    copy,       \* process -> the counts in its copy
    holds,      \* process -> the generation of the lane that it holds, or None
    mine,       \* process -> the start of the count that it has added to, or NoStart
    left,       \* the processes that have left
    offers,     \* the lane on its way: [to, generation]
    sent,       \* every state of a count that was ever sent
    made        \* the number of additions: the history, which no process has

vars == <<copy, holds, mine, left, offers, sent, made>>

None == -1
NoStart == <<0, 0>>
Max(S) == CHOOSE x \in S : \A y \in S : y <= x

\* counter.go joinCounts: of each count, the state that was changed last stays.
Newer(c, d) == c.changed > d.changed \/ (c.changed = d.changed /\ Cardinality(c.adds) > Cardinality(d.adds))
Join(S) == {c \in S : \A d \in S : d.start = c.start => ~Newer(d, c)}

\* The next stamp of a process depends only on its copy, because its clock can be behind.
Stamp(p) == Max({0} \cup {c.changed : c \in copy[p]}) + 1

\* lanes.go canContinue
CanContinue(p, c) ==
    \/ c.start = mine[p]
    \/ c.seal = holds[p]
    \/ Fault = "any-seal" /\ c.seal # None

Write(p, c) == copy' = [copy EXCEPT ![p] = Join(@ \cup {c})] /\ sent' = sent \cup {c}

\* counter.go add, and lanes.go newCount
Add(p) ==
    /\ holds[p] # None /\ made < Additions
    /\ LET own == {c \in copy[p] : CanContinue(p, c)}
           new == [start |-> <<Stamp(p), IF Fault = "same-start" THEN 0 ELSE holds[p]>>, adds |-> {}]
       IN \E c \in IF own = {} THEN {new} ELSE own :
            /\ Write(p, [start |-> c.start, changed |-> Stamp(p), seal |-> None, adds |-> c.adds \cup {made + 1}])
            /\ mine' = [mine EXCEPT ![p] = c.start]
    /\ made' = made + 1
    /\ UNCHANGED <<holds, left, offers>>

\* lanes.go ReleaseLanes
Leave(p, heir) ==
    /\ holds[p] # None /\ heir \notin left \cup {p}
    /\ LET own == {c \in copy[p] : CanContinue(p, c)}
       IN IF own = {} THEN UNCHANGED <<copy, sent>>
          ELSE \E c \in own : Write(p, [c EXCEPT !.changed = @ + 1, !.seal = holds[p] + 1])
    /\ offers' = offers \cup {[to |-> q, generation |-> holds[p] + 1] : q \in IF Fault = "two-heirs" THEN Processes \ (left \cup {p}) ELSE {heir}}
    /\ holds' = [holds EXCEPT ![p] = None]
    /\ left' = left \cup {p}
    /\ UNCHANGED <<mine, made>>

\* lanes.go AcceptLane
Accept(o) ==
    /\ o.to \notin left
    /\ holds' = [holds EXCEPT ![o.to] = o.generation]
    /\ offers' = offers \ {o}
    /\ UNCHANGED <<copy, mine, left, sent, made>>

\* store.go Merge
Merge(p, c) ==
    /\ p \notin left
    /\ copy' = [copy EXCEPT ![p] = Join(@ \cup {c})]
    /\ UNCHANGED <<holds, mine, left, offers, sent, made>>

Init ==
    /\ copy = [p \in Processes |-> {}]
    /\ holds = [p \in Processes |-> IF p = 1 THEN 0 ELSE None]
    /\ mine = [p \in Processes |-> NoStart]
    /\ left = {} /\ offers = {} /\ sent = {} /\ made = 0

Next ==
    \/ \E p \in Processes : Add(p) \/ (\E heir \in Processes : Leave(p, heir)) \/ (\E c \in sent : Merge(p, c))
    \/ \E o \in offers : Accept(o)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
\* A copy that has received everything has each addition in exactly one count, and one state of each count.
R8_EachAdditionCountsOnce ==
    /\ \A a \in 1..made : Cardinality({c \in Join(sent) : a \in c.adds}) = 1
    /\ \A c, d \in Join(sent) : c.start = d.start => c = d
=============================================================================
