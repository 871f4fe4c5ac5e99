------------------------------- MODULE Batches -------------------------------
(* One origin publishes batches. A node receives them whole from a new peer,   *)
(* and as single messages from an old one, in any order, twice or never        *)
(* (overlay/internal/plumtree). The content of message i is i.                 *)
EXTENDS Naturals, Sequences

CONSTANTS Messages, Fault

VARIABLES
  published, \* the last number of the origin
  frames,    \* that can arrive: the first number, and the contents
  done,      \* the numbers up to this one were delivered or reported as lost
  waiting,   \* received parts above done
  log        \* for each number that the application has passed: the content, or 0 for a gap

vars == <<published, frames, done, waiting, log>>

Frame(from, to) == [first |-> from, contents |-> [k \in 1..(to - from + 1) |-> from + k - 1]]
Last(f) == f.first + Len(f.contents) - 1
Numbers(f) == f.first..Last(f)
Has(i) == i <= done \/ \E w \in waiting : i \in Numbers(w)

Init == published = 0 /\ frames = {} /\ done = 0 /\ waiting = {} /\ log = <<>>

\* send.go, sendUnpacked
Unpacked(f) ==
  IF Fault = "relay" THEN {[first |-> f.first, contents |-> <<Messages + 1>>]}
  ELSE {Frame(i, i) : i \in Numbers(f)}

Publish(to) ==
  LET f == Frame(published + 1, to) IN
  /\ published' = to /\ frames' = frames \cup {f} \cup Unpacked(f)
  /\ UNCHANGED <<done, waiting, log>>

\* receive.go, newParts: the longest spans that the window lacks
NewParts(f) ==
  LET new == {i \in Numbers(f) : ~Has(i)}
      spans == {s \in new \X new : s[1] <= s[2] /\ s[1]..s[2] \subseteq new /\ s[1] - 1 \notin new /\ s[2] + 1 \notin new}
  IN CASE Fault = "drop" /\ new # Numbers(f) -> {}
       [] Fault = "whole" /\ new # {} -> {f}
       [] OTHER -> {[first |-> s[1], contents |-> SubSeq(f.contents, s[1] - f.first + 1, s[2] - f.first + 1)] : s \in spans}

Receive(f) == waiting' = waiting \cup NewParts(f) /\ UNCHANGED <<published, frames, done, log>>

\* window.go, deliverNext
Deliver(w) ==
  /\ w.first <= done + 1
  /\ log' = log \o w.contents /\ done' = Last(w) /\ waiting' = waiting \ {w}
  /\ UNCHANGED <<published, frames>>

\* window.go, giveUp. The waiting can end at any moment, also within a batch.
GiveUp(to) ==
  /\ \A w \in waiting : w.first > to
  /\ log' = log \o [k \in 1..(to - done) |-> 0] /\ done' = to
  /\ UNCHANGED <<published, frames, waiting>>

Next ==
  \/ \E to \in (published + 1)..Messages : Publish(to)
  \/ \E f \in frames : Receive(f)
  \/ \E w \in waiting : Deliver(w)
  \/ \E to \in (done + 1)..published : GiveUp(to)

Spec == Init /\ [][Next]_vars

B1_MessageOrGapInPlace == Len(log) = done /\ \A i \in DOMAIN log : log[i] \in {i, 0}

\* A peer sends a batch only once (P9), so the node must keep all of it that is new.
B2_NothingIsDropped ==
  \A f \in frames, i \in 1..published : i \in Numbers(f) => Has(i) \/ \E p \in NewParts(f) : i \in Numbers(p)
=============================================================================
