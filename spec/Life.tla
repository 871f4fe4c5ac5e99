-------------------------------- MODULE Life --------------------------------
(***************************************************************************)
(* How shared entries survive while nodes start and leave: when a new node *)
(* is complete, and when a leaving node may go. Nodes start in the order   *)
(* of their numbers, and all running nodes are peers. This is sync.go and  *)
(* handover.go in overlay/internal/state.                                  *)
(***************************************************************************)
EXTENDS Integers, FiniteSets

CONSTANTS
    N,          \* the number of nodes; node 1 runs from the beginning, and has the entry 0
    Fault       \* "none", or the fault that is planted

VARIABLES
    phase,      \* node -> "off", "running", "leaving" or "left"
    complete,   \* the nodes that are not syncing
    has,        \* node -> its entries; entry n is the one that node n writes
    drained,    \* node -> the peers that have sent all their entries while they were syncing
    confirmed,  \* the leaving nodes whose entries another node has
    acked,      \* the entries whose writes have returned
    logged      \* the entries that a log reports as not handed over

vars == <<phase, complete, has, drained, confirmed, acked, logged>>

Nodes == 1..N
Up == {n \in Nodes : phase[n] \in {"running", "leaving"}}

Start(n) ==
    /\ phase[n] = "off" /\ phase[n - 1] # "off"
    /\ phase' = [phase EXCEPT ![n] = "running"]
    /\ UNCHANGED <<complete, has, drained, confirmed, acked, logged>>

Write(n) ==
    /\ n \in complete /\ n \notin acked
    /\ phase[n] = "running" \/ (phase[n] = "leaving" /\ Fault = "write-while-leaving")
    /\ has' = [has EXCEPT ![n] = @ \cup {n}]
    /\ acked' = acked \cup {n}
    /\ UNCHANGED <<phase, complete, drained, confirmed, logged>>

\* completePull and notePull. A leaving node does not pull.
Pull(n, m) ==
    /\ phase[n] = "running" \/ (phase[n] = "leaving" /\ Fault = "pull-while-leaving")
    /\ m \in Up \ {n}
    /\ has' = [has EXCEPT ![n] = @ \cup has[m]]
    /\ complete' = IF m \in complete \/ Fault = "trust-new" THEN complete \cup {n} ELSE complete
    /\ drained' = [drained EXCEPT ![n] = IF m \in complete THEN @ ELSE @ \cup {m}]
    /\ confirmed' = IF phase[m] = "leaving" THEN confirmed \cup {m} ELSE confirmed
    /\ UNCHANGED <<phase, acked, logged>>

\* IsFirst
First(n) ==
    /\ phase[n] = "running"
    /\ \A m \in Up \ {n} : m > n /\ m \in drained[n]
    /\ complete' = complete \cup {n}
    /\ UNCHANGED <<phase, has, drained, confirmed, acked, logged>>

Leave(n) ==
    /\ phase[n] = "running"
    /\ phase' = [phase EXCEPT ![n] = "leaving"]
    /\ UNCHANGED <<complete, has, drained, confirmed, acked, logged>>

\* EndHandOver, at any time. The heir can have got entries since other new nodes have pulled from it (MemberChanged).
Go(n) ==
    /\ phase[n] = "leaving"
    /\ phase' = [phase EXCEPT ![n] = "left"]
    /\ logged' = IF n \in confirmed THEN logged ELSE logged \cup has[n]
    /\ drained' = [m \in Nodes |-> {}]
    /\ UNCHANGED <<complete, has, confirmed, acked>>

Init ==
    /\ phase = [n \in Nodes |-> IF n = 1 THEN "running" ELSE "off"]
    /\ complete = {1} /\ acked = {0} /\ confirmed = {} /\ logged = {}
    /\ has = [n \in Nodes |-> IF n = 1 THEN {0} ELSE {}]
    /\ drained = [n \in Nodes |-> {}]

Next == \E n \in Nodes : Start(n) \/ Write(n) \/ First(n) \/ Leave(n) \/ Go(n) \/ \E m \in Nodes : Pull(n, m)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
R12_CompleteNodesHaveOldEntries == \A n \in complete : 0 \in has[n] \cup logged

R13_NothingIsLostSilently == acked \subseteq logged \cup UNION {has[n] : n \in Up}
=============================================================================
