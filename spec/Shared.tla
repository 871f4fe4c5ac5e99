------------------------------- MODULE Shared -------------------------------
(***************************************************************************)
(* One value that every node can write at any time, and that outlives its  *)
(* writers. Nodes send their copies to each other, in any order. This is   *)
(* overlay/internal/state/shared; each operator names the function that it models.  *)
(* README.md lists what is left out, and why.                              *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS
    Nodes,      \* numbers
    Writes,     \* how many writes there are
    Last,       \* the highest time
    Policy,     \* "lww" or "siblings"
    Crowded,    \* TRUE: the list of writers can be full at any time
    Fault       \* "none", or the fault that is planted

VARIABLES
    log,        \* all writes, and what each one replaced: the history, which no node has
    copy,       \* node -> its copy of the entry
    heard,      \* node -> the writes that have reached its copy
    sent,       \* copies on their way, which arrive at any moment, several times or never
    old         \* all writes up to this time have reached all nodes

vars == <<log, copy, heard, sent, old>>

\* Messages that can still change something.
News(messages, known) == {m \in messages : \E n \in Nodes : ~(m.heard \subseteq known[n])}

Max(S) == CHOOSE x \in S : \A y \in S : y <= x

\* The value with the higher time is newer, whatever the clocks of the writers show.
Newer(v, w) == v.stamp > w.stamp \/ (v.stamp = w.stamp /\ v.by > w.by)

\* The element of rep that stands for the writers which did not fit.
Floor == 0
Writers == Nodes \cup {Floor}

Nothing == [stamp |-> 0, at |-> 0]
Empty == [vals |-> {}, rep |-> [w \in Writers |-> Nothing]]
Highest(c, w) == Max({0} \cup {v.stamp : v \in {x \in c.vals : x.by = w}})
Newest(c) == Max({0} \cup {Highest(c, w) : w \in Nodes} \cup {c.rep[w].stamp : w \in Writers} \cup {c.rep[w].at : w \in Writers})

\* entry.go isReplaced and isBelowFloor, of a value that is not in the copy
Replaced(c, v) == v.stamp <= Max({c.rep[v.by].stamp, c.rep[Floor].stamp})

Larger(r, s) == [w \in Writers |-> [stamp |-> Max({r[w].stamp, s[w].stamp}), at |-> Max({r[w].at, s[w].at})]]

\* entry.go join
Join(a, b) ==
    [vals |-> {v \in a.vals \cup b.vals : (v \in a.vals \/ ~Replaced(a, v)) /\ (v \in b.vals \/ ~Replaced(b, v))},
     rep |-> Larger(a.rep, b.rep)]

\* entry.go tidy: a copy forgets what happened up to a time. With lww, older values have lost.
Keep(vals, t) ==
    LET won == {v \in vals : Policy = "lww" /\ v.stamp <= t}
    IN {v \in vals :
        /\ ~(v.del /\ v \in won)
        /\ \A w \in won : v = w \/ Newer(v, w) \/ Fault = "keep-older"}
Tidy(c, t) ==
    [vals |-> Keep(c.vals, t),
     rep |-> [w \in Writers |-> IF (IF Fault = "forget-by-write" THEN c.rep[w].stamp ELSE c.rep[w].at) <= t THEN Nothing ELSE c.rep[w]]]

----------------------------------------------------------------------------
\* store.go Write: an application that has read a copy writes on node n.
Write(n, kind, read, s) ==
    LET c == copy[n]
        seen == [w \in Writers |->
            IF Highest(read.copy, w) = 0 THEN IF Fault = "forget-replaced" THEN Nothing ELSE read.copy.rep[w]
            ELSE [stamp |-> Max({Highest(read.copy, w), read.copy.rep[w].stamp}), at |-> s]]
        rep == Larger(c.rep, seen)
        new == IF kind = "remove" THEN {} ELSE {[by |-> n, stamp |-> s, del |-> kind = "delete"]}
        after == [vals |-> {v \in c.vals : v.stamp > Max({rep[v.by].stamp, seen[Floor].stamp})} \cup new, rep |-> rep]
        known == heard[n] \cup read.heard \cup {Len(log) + 1}
    IN /\ Len(log) < Writes
       /\ s > old
       /\ s > Max({Newest(c), Newest(read.copy)}) \/ Fault = "slow-clock"
       /\ log' = Append(log, [by |-> n, stamp |-> s, kind |-> kind, replaces |-> read.heard])
       /\ copy' = [copy EXCEPT ![n] = after]
       /\ heard' = [heard EXCEPT ![n] = known]
       /\ sent' = News(sent \cup {[copy |-> after, heard |-> known]}, heard')
       /\ UNCHANGED old

At(n) == [copy |-> copy[n], heard |-> heard[n]]

\* store.go Merge: an update, or a response to a pull.
Merge(n, m) ==
    /\ ~(m.heard \subseteq heard[n])
    /\ copy' = [copy EXCEPT ![n] = Join(copy[n], m.copy)]
    /\ heard' = [heard EXCEPT ![n] = heard[n] \cup m.heard]
    /\ sent' = News(sent, heard')
    /\ UNCHANGED <<log, old>>

\* RememberFor has passed since a time. Every write of that time has reached all nodes, and messages without it have ended.
Age(t) ==
    LET before == {i \in 1..Len(log) : log[i].stamp <= t}
    IN /\ t > old
       /\ \A n \in Nodes : before \subseteq heard[n] \/ Fault = "forget-early"
       /\ old' = t
       /\ sent' = {m \in sent : before \subseteq m.heard}
       /\ UNCHANGED <<log, copy, heard>>

\* store.go Wake: each node forgets at its own moment, because clocks differ.
Forget(n) ==
    /\ copy[n] # Tidy(copy[n], old)
    /\ copy' = [copy EXCEPT ![n] = Tidy(copy[n], old)]
    /\ UNCHANGED <<log, heard, sent, old>>

\* entry.go shorten: a writer does not fit into the list any more.
Shorten(n, w) ==
    LET rep == copy[n].rep
        raised == [stamp |-> Max({rep[Floor].stamp, rep[w].stamp}), at |-> Max({rep[Floor].at, rep[w].at})]
    IN /\ Crowded /\ rep[w] # Nothing
       /\ copy' = [copy EXCEPT ![n].rep[w] = Nothing, ![n].rep[Floor] = IF Fault = "no-floor" THEN @ ELSE raised]
       /\ UNCHANGED <<log, heard, sent, old>>

Init ==
    /\ log = <<>> /\ sent = {} /\ old = 0
    /\ copy = [n \in Nodes |-> Empty]
    /\ heard = [n \in Nodes |-> {}]

Next ==
    \/ \E n \in Nodes : \E s \in 1..Last :
        IF Policy = "lww" THEN \E kind \in {"put", "delete"} : Write(n, kind, At(n), s)
        ELSE \E kind \in {"put", "remove"} : \E read \in sent \cup {At(m) : m \in Nodes} : Write(n, kind, read, s)
    \/ \E n \in Nodes : \E m \in sent \cup {At(o) : o \in Nodes} : Merge(n, m)
    \/ \E t \in 1..Last : Age(t)
    \/ \E n \in Nodes : Forget(n)
    \/ \E n, w \in Nodes : Shorten(n, w)

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* What must hold. doc.go explains the promises.                           *)

\* The values that the history leaves, for a node that has heard of some writes.
Left(H) ==
    {[by |-> log[i].by, stamp |-> log[i].stamp, del |-> log[i].kind = "delete"] :
        i \in {j \in H : log[j].kind # "remove" /\ \A k \in H : j \notin log[k].replaces}}
Result(vals) == {v \in vals : ~v.del /\ \A w \in vals : v = w \/ Newer(v, w)}

R6_CopiesFollowTheHistory ==
    \A n \in Nodes :
        IF Policy = "lww" THEN Result(copy[n].vals) = Result(Left(heard[n])) ELSE copy[n].vals = Left(heard[n])

\* With a full list, a copy can lack a value that is as old as the floor. It still has none that was replaced.
R7_NothingReturns == \A n \in Nodes : copy[n].vals \subseteq Left(heard[n])

\* With lww, a value that has lost can be missing in one of the copies for some hours, because clocks differ.
R6_SameHistorySameCopy == Policy = "siblings" => \A n, m \in Nodes : heard[n] = heard[m] => Tidy(copy[n], old) = Tidy(copy[m], old)
=============================================================================
