----------------------------- MODULE Multicall ------------------------------
(***************************************************************************)
(* One forwarded call to all nodes (round Forwarded of overlay/internal/multicall): *)
(* receipts, results, orphans and direct requests, while nodes crash and   *)
(* links break and open. Each operator names the function that it models.  *)
(* README.md has what is left out, and why.                                *)
(***************************************************************************)
EXTENDS Integers, Sequences, FiniteSets, TLC

CONSTANTS
    N,          \* nodes 0..N-1; node 0 is the caller
    Ends,       \* the links: a sequence of pairs of nodes
    Spare,      \* links that are not open yet
    Slow,       \* nodes whose handler takes time; the others reply at once
    Hung,       \* nodes whose handler never replies
    MayRefuse,  \* nodes that may reject the call
    Excluded,   \* nodes that the call excludes
    Mortal,     \* nodes that may crash
    Crashes, Breaks, Drains, PoolBreaks, Silences, Copies, Forgets, Lates,  \* how many of each
    Flushes,    \* TRUE: partial reports at any moment; FALSE: only when Spread changes, with fewer states
    Fault       \* "none", or the fault that is planted

VARIABLES
    node,   \* what each node knows of the call
    wire,   \* the links over which the call is forwarded
    pool,   \* pooled connections between the caller and each node, for ASK, ANSWER and ORPHAN_RESULTS
    call,   \* what the caller knows
    left    \* how many faults of each kind are left

vars == <<node, wire, pool, call, left>>

Nodes == 0..N-1
Root == 0
Others == Nodes \ {Root}
Links == 1..Len(Ends)

\* Graphs for the configurations.
Two      == <<<<0, 1>>>>
Chain    == <<<<0, 1>>, <<1, 2>>>>
Line     == <<<<0, 1>>, <<1, 2>>, <<2, 3>>>>
Loop     == <<<<0, 1>>, <<1, 2>>, <<2, 3>>, <<0, 3>>>>
Triangle == <<<<0, 1>>, <<1, 2>>, <<0, 2>>>>
Behind   == <<<<0, 1>>, <<1, 2>>, <<2, 3>>, <<3, 1>>>>
Square   == <<<<0, 1>>, <<1, 2>>, <<2, 3>>, <<3, 0>>, <<1, 3>>, <<0, 2>>>>
Nothing  == <<>>

\* The excluded nodes that run a new process, which the caller does not know. A configuration can replace this definition.
\* The verdict of such a node is about its name, which the call carries.
Restarted == {}
\* receiver/table.go isExcluded
Skips(x) == x \in Excluded /\ Fault # "excluded-runs" /\ (x \in Restarted => Fault # "successor-runs")
AllExcluded == Excluded

EndOf(l, x) == IF Ends[l][1] = x THEN 1 ELSE 2
PeerOn(l, x) == Ends[l][3 - EndOf(l, x)]
LinksOf(x) == {l \in Links : Ends[l][1] = x \/ Ends[l][2] = x}

(***************************************************************************)
(* receiver/table.go call: seen is the window (once.Window), table is      *)
(* whether the call is in the table, exec the state of the handler, res    *)
(* its result. asked: a direct request waits for the result.               *)
(* echo/relay.go Relay: parent is a link, 0 at the caller.                 *)
(***************************************************************************)
NoRelay == [has |-> FALSE]
Blank == [up |-> TRUE, seen |-> FALSE, table |-> FALSE, exec |-> "none", res |-> "", runs |-> 0,
          asked |-> FALSE, relay |-> NoRelay, unsent |-> {}, sent |-> {}]
NewRelay(parent) ==
    [has |-> TRUE, parent |-> parent, orphan |-> FALSE, resend |-> FALSE, closed |-> FALSE, reported |-> FALSE,
     branch |-> [l \in {} |-> ""], spread |-> {}]

\* echo/report.go updates: results, receipts, and reports about broken links.
Result(x, r) == <<"result", x, r>>
Receipt(x, parent) == <<"receipt", x, parent>>
Reset(witness, x) == <<"reset", witness, x>>

Now == [node |-> node, wire |-> wire, pool |-> pool, call |-> call]
\* TLC works s out once, because a set is bound by its value.
Become(s) == \E t \in {s} : node' = t.node /\ wire' = t.wire /\ pool' = t.pool /\ call' = t.call
Free(s) == Become(s) /\ UNCHANGED left
Spend(kind) == left[kind] > 0 /\ left' = [left EXCEPT ![kind] = @ - 1]

\* The state of a link at each end: "new", "up", "drain" (no new calls go over it), "down" (after LinkDown).
St(s, l, x) == s.wire[l].st[EndOf(l, x)]
Send(s, l, x, msg) ==
    IF s.wire[l].broken \/ St(s, l, x) = "down" THEN s
    ELSE [s EXCEPT !.wire[l].queue[3 - EndOf(l, x)] = Append(@, msg)]
ToRoot(s, x, msg) == [s EXCEPT !.pool[x].up = Append(@, msg)]

Relay(s, x) == s.node[x].relay
Resolved(s, x) == \A l \in DOMAIN Relay(s, x).branch : Relay(s, x).branch[l] = "resolved"
HasSpread(s, x) == \A l \in DOMAIN Relay(s, x).branch : Relay(s, x).branch[l] = "resolved" \/ l \in Relay(s, x).spread
Settled(s, x) == s.node[x].exec \in {"done", "relay"}
OwesNothing(s, x) == Resolved(s, x) /\ Settled(s, x)
Open(s, x) == Relay(s, x).has /\ ~Relay(s, x).closed

----------------------------------------------------------------------------
(* The caller (package caller): verdicts and direct requests.              *)

Given(s, t) == s.call.verdict[t] # "none"

\* verdict.go give. The code panics on a second verdict; here it is counted.
Give(s, t, v) ==
    LET u == [s EXCEPT !.call.verdict[t] = v, !.call.given[t] = @ + 1, !.call.request[t] = "ended"]
    IN [u EXCEPT !.call.done = \A x \in Nodes : u.call.verdict[x] # "none"]

\* receive.go result: the result of a target.
OwnResult(s, t, r) ==
    IF Given(s, t) /\ Fault # "second-verdict" THEN s
    ELSE Give([s EXCEPT !.call.received = @ \cup {t}], t, r)

\* verdict.go executed: "no" only if no byte of the call was sent.
Executed(s, t) ==
    IF s.call.forwarded \/ t \in s.call.maybeSent \/ t \in s.call.received THEN "maybe"
    ELSE "no"
WithoutResult(s, t) == IF Fault = "silence-is-no" /\ t \notin s.call.received THEN "no" ELSE Executed(s, t)

\* missing.go returns: the receipts lead from a node to the caller, over links that are not broken.
RECURSIVE ReturnsIn(_, _, _)
ReturnsIn(s, x, steps) ==
    LET p == s.call.parents[x]
    IN /\ steps > 0 /\ p >= 0 /\ <<p, x>> \notin s.call.broken
       /\ p = Root \/ ReturnsIn(s, p, steps - 1)
Returns(s, x) == ReturnsIn(s, x, N + 1)

\* direct/request.go Start. All paths are one connection here.
Request(s, t) ==
    LET u == [s EXCEPT !.call.request[t] = "sent", !.call.maybeSent = @ \cup {t}]
    IN IF s.node[t].up THEN [u EXCEPT !.pool[t].down = Append(@, "ask")] ELSE u

\* missing.go callMissing, for each of a set of targets.
RECURSIVE CallMissing(_, _)
CallMissing(s, targets) ==
    IF targets = {} THEN s
    ELSE LET t == CHOOSE t \in targets : TRUE
             waits == ~Relay(s, Root).closed /\ (Returns(s, t) \/ Fault = "no-direct")
         IN CallMissing(
              CASE Given(s, t) \/ waits -> s
                [] s.call.request[t] = "failed" -> Give(s, t, WithoutResult(s, t))
                [] s.call.request[t] = "none" -> Request(s, t)
                [] OTHER -> s,
              targets \ {t})

\* missing.go callMissingSoon: orphans come first if a link is broken.
CallMissingSoon(s) == IF s.call.broken # {} THEN [s EXCEPT !.call.missing = TRUE] ELSE CallMissing(s, Others)

\* missing.go advance and linkBroke.
HasSpreadEverywhere(s) == (\A x \in Others : s.call.orphans[x] # "open") /\ HasSpread(s, Root)
Spreads(s) ==
    IF s.call.done \/ s.call.spread \/ ~HasSpreadEverywhere(s) THEN s
    ELSE CallMissingSoon([s EXCEPT !.call.spread = TRUE])
LinkBroke(s) == IF s.call.spread \/ Relay(s, Root).closed THEN [s EXCEPT !.call.missing = TRUE] ELSE s
OrphansDone(s) == \A x \in Others : s.call.orphans[x] \in {"no", "final", "broken"}

\* missing.go receipt: an orphan has no other parent than the caller.
Confirm(s, x, parent) ==
    LET u == [s EXCEPT !.call.received = @ \cup {x}]
    IN IF parent = Root \/ s.call.orphans[x] \in {"no", "broken"} THEN [u EXCEPT !.call.parents[x] = parent] ELSE u

RECURSIVE UseAll(_, _)
UseAll(s, news) ==
    IF news = {} THEN s
    ELSE LET i == CHOOSE i \in news : TRUE
             u == CASE i[1] = "receipt" -> Confirm(s, i[2], i[3])
                    [] i[1] = "reset" -> [s EXCEPT !.call.broken = @ \cup {<<i[2], i[3]>>}]
                    [] i[1] = "result" -> OwnResult(s, i[2], i[3])
         IN UseAll(u, news \ {i})

\* receive.go reported: receipts, then reports, then results.
Reported(s, news) ==
    LET of(kind) == {i \in news : i[1] = kind}
        u == UseAll(UseAll(UseAll(s, of("receipt")), of("reset")), of("result"))
    IN IF of("reset") # {} /\ ~u.call.done THEN LinkBroke(u) ELSE u

----------------------------------------------------------------------------
(* A node that forwards the call (packages echo and receiver).             *)

\* echo/report.go report: to the parent, or to the caller if the node is an orphan.
Report(s, x, final) ==
    LET p == Relay(s, x)
        reported == IF p.resend THEN s.node[x].sent \cup s.node[x].unsent ELSE s.node[x].unsent
        with == {i[2] : i \in {i \in s.node[x].unsent \cup s.node[x].sent : i[1] = "result"}}
        news == IF final THEN {i \in reported : i[1] # "receipt" \/ i[2] \notin with} ELSE reported
        msg == [type |-> "ECHO", final |-> final, spread |-> HasSpread(s, x), news |-> news]
        u == [s EXCEPT !.node[x].relay.resend = FALSE, !.node[x].relay.reported = HasSpread(s, x), !.node[x].unsent = {},
                       !.node[x].sent = IF final THEN {} ELSE @ \cup s.node[x].unsent]
    IN IF p.orphan
       THEN IF Fault = "no-adopt" THEN u ELSE ToRoot(u, x, [msg EXCEPT !.type = "ORPHAN_RESULTS"])
       ELSE Send(u, p.parent, x, msg)

\* caller: missing.go advance. Other nodes: echo/relay.go Update.
Update(s, x) ==
    IF ~Open(s, x) THEN s
    ELSE IF x = Root THEN
        IF Resolved(s, x) /\ OrphansDone(s)
        THEN LET u == [s EXCEPT !.node[x].relay.closed = TRUE]
             IN IF u.call.done THEN u ELSE CallMissingSoon(u)
        ELSE Spreads(s)
    ELSE IF OwesNothing(s, x)
        THEN Report([s EXCEPT !.node[x].relay.closed = TRUE], x, TRUE)
        ELSE s

\* receiver/run.go finish: the result is recorded, then returned to all nodes that wait for it.
Finish(s, x, r) ==
    LET u == [s EXCEPT !.node[x].exec = "done", !.node[x].res = r, !.node[x].asked = FALSE]
        v == IF s.node[x].asked THEN ToRoot(u, x, [type |-> "ANSWER", res |-> r]) ELSE u
    IN IF x = Root THEN Update(OwnResult(v, x, r), x)
       ELSE Update(IF Open(v, x) THEN [v EXCEPT !.node[x].unsent = @ \cup {Result(x, r)}] ELSE v, x)

\* receiver/run.go decide. how is the choice of the node: "run" or "refuse".
Decide(s, x, how) ==
    IF s.node[x].exec # "none" THEN s
    ELSE IF Skips(x) THEN [s EXCEPT !.node[x].exec = "relay"]
    ELSE IF how = "refuse" THEN
        LET u == Finish(s, x, "no")
        IN IF Fault = "refusal-forgotten" THEN [u EXCEPT !.node[x].exec = "none", !.node[x].relay = NoRelay] ELSE u
    ELSE LET u == [s EXCEPT !.node[x].exec = "running", !.node[x].runs = @ + 1]
         IN IF x \in Slow \cup Hung THEN u ELSE Finish(u, x, "yes")

\* echo/branches.go Send: CALL on all links except that of the parent and those that drain.
RECURSIVE SendCalls(_, _, _)
SendCalls(s, x, links) ==
    IF links = {} THEN s
    ELSE LET l == CHOOSE l \in links : TRUE
         IN SendCalls(Send(s, l, x, [type |-> "CALL"]), x, links \ {l})
Forward(s, x, except) ==
    LET links == {l \in LinksOf(x) : l # except /\ St(s, l, x) = "up"}
    IN SendCalls([s EXCEPT !.node[x].relay.branch = [l \in links |-> "called"]], x, links)

\* receiver/receive.go join: CALL_ACCEPTED, then CALL, then the handler.
Join(s, x, l, how) ==
    LET from == PeerOn(l, x)
        a == [s EXCEPT !.node[x].relay = NewRelay(l), !.node[x].unsent = {Receipt(x, from)}, !.node[x].sent = {}]
        b == Forward(Send(a, l, x, [type |-> "CALL_ACCEPTED"]), x, l)
        c == IF b.node[x].exec = "done" THEN [b EXCEPT !.node[x].unsent = @ \cup {Result(x, b.node[x].res)}] ELSE b
    IN Update(Decide(c, x, how), x)

\* receiver/table.go admit: from now on the call counts as seen.
Admit(s, x) == [s EXCEPT !.node[x].seen = (Fault # "no-window"), !.node[x].table = TRUE]

CallDuplicate(s, x, l) == IF Fault = "no-seen" THEN s ELSE Send(s, l, x, [type |-> "CALL_DUPLICATE"])

----------------------------------------------------------------------------
(* Messages of the forwarded call.                                         *)

First(l, x) == wire[l].queue[EndOf(l, x)][1]
Has(l, x, type) ==
    /\ node[x].up /\ St(Now, l, x) \in {"up", "drain"}
    /\ wire[l].queue[EndOf(l, x)] # <<>>
    /\ First(l, x).type = type
Popped(l, x) == [Now EXCEPT !.wire[l].queue[EndOf(l, x)] = Tail(@)]

Choices(x) == {"run"} \cup (IF x \in MayRefuse THEN {"refuse", "full"} ELSE {})

\* receive.go Call
ReceiveCall(l, x) ==
    LET s == Popped(l, x)
        n == node[x]
        in == n.relay.has /\ l \in DOMAIN n.relay.branch
    IN /\ Has(l, x, "CALL")
       /\ \E how \in Choices(x) :
            CASE ~n.table /\ n.seen -> Free(CallDuplicate(s, x, l))
              [] ~n.table /\ how = "full" ->
                    Free(Send(Send([s EXCEPT !.node[x].seen = TRUE], l, x, [type |-> "CALL_ACCEPTED"]), l, x,
                        [type |-> "ECHO", final |-> TRUE, spread |-> TRUE,
                         news |-> {Result(x, IF Fault = "full-is-yes" THEN "yes" ELSE "no")}]))
              [] ~n.table /\ ~n.seen -> Free(Join(Admit(s, x), x, l, how))
              [] n.table /\ n.relay.has ->
                    IF in /\ n.relay.branch[l] = "called"
                    THEN Free(Update([s EXCEPT !.node[x].relay.branch[l] = "resolved"], x))
                    ELSE Free(CallDuplicate(s, x, l))
              [] OTHER -> Free(Join(s, x, l, how))

\* receive.go CallAccepted
ReceiveCallAccepted(l, x) ==
    LET s == Popped(l, x)
        p == node[x].relay
        u == [s EXCEPT !.node[x].relay.branch[l] = "child"]
    IN /\ Has(l, x, "CALL_ACCEPTED")
       /\ IF ~p.has \/ l \notin DOMAIN p.branch THEN Free(s)
          ELSE IF p.branch[l] # "called" THEN Free(s)
          ELSE Free(Update(IF x = Root THEN Confirm(u, PeerOn(l, x), Root) ELSE u, x))

\* receive.go CallDuplicate
ReceiveCallDuplicate(l, x) ==
    LET s == Popped(l, x)
        p == node[x].relay
    IN /\ Has(l, x, "CALL_DUPLICATE")
       /\ IF ~p.has \/ p.closed \/ l \notin DOMAIN p.branch THEN Free(s)
          ELSE IF p.branch[l] # "called" THEN Free(s)
          ELSE Free(Update([s EXCEPT !.node[x].relay.branch[l] = "resolved"], x))

\* receive.go Echo
ReceiveEcho(l, x) ==
    LET s == Popped(l, x)
        m == First(l, x)
        p == node[x].relay
        in == l \in DOMAIN p.branch
        a == IF ~in THEN s
             ELSE [s EXCEPT !.node[x].relay.branch[l] = IF m.final THEN "resolved" ELSE IF @ = "called" THEN "child" ELSE @,
                            !.node[x].relay.spread = IF m.spread THEN @ \cup {l} ELSE @]
        b == IF x = Root /\ in THEN (IF p.branch[l] = "called" THEN Confirm(a, PeerOn(l, x), Root) ELSE a) ELSE a
    IN /\ Has(l, x, "ECHO")
       /\ IF ~p.has THEN Free(s)
          ELSE IF p.closed /\ x # Root THEN Free(s)
          ELSE IF x = Root THEN Free(Update(Reported(b, m.news), x))
          ELSE Free(Update([b EXCEPT !.node[x].unsent = @ \cup m.news], x))

\* echo/report.go flush: PART
Flush(x) ==
    /\ x # Root /\ node[x].up /\ Open(Now, x)
    /\ \/ Flushes /\ node[x].unsent # {}
       \/ node[x].relay.reported # HasSpread(Now, x)
    /\ Free(Report(Now, x, FALSE))

\* receiver/run.go Result: the handler replies.
HandlerDone(x) ==
    /\ node[x].up /\ node[x].exec = "running" /\ x \notin Hung
    /\ Free(Finish(Now, x, "yes"))

----------------------------------------------------------------------------
(* Pooled connections: orphans and direct requests.                        *)

PoolHas(x, type) == pool[x].up # <<>> /\ pool[x].up[1].type = type
PoolPopped(x) == [Now EXCEPT !.pool[x].up = Tail(@)]

\* caller/receive.go OrphanResults. After the end of the call the reply is CANCEL.
ReceiveOrphanResults(x) ==
    LET s == PoolPopped(x)
        m == pool[x].up[1]
        was == IF call.orphans[x] \in {"no", "broken"} THEN "open" ELSE call.orphans[x]
        is == IF m.final \/ was = "final" THEN "final" ELSE IF m.spread THEN "spread" ELSE was
        a == Confirm([s EXCEPT !.call.orphans[x] = is], x, Root)
        b == [a EXCEPT !.call.broken = @ \ {<<Root, x>>}, !.node[Root].relay.closed = @ /\ is = "final"]
    IN /\ PoolHas(x, "ORPHAN_RESULTS")
       /\ IF call.done THEN Free(s) ELSE Free(Update(Reported(b, m.news), Root))

\* receiver/receive.go Ask. Each ASK gets an ANSWER.
ReceiveAsk(x) ==
    LET s == [Now EXCEPT !.pool[x].down = Tail(@), !.call.reached = @ \cup {x}]
        n == node[x]
        answer(u, r) == ToRoot(u, x, [type |-> "ANSWER", res |-> r])
        wait(u, how) == Update(Decide([answer(u, "receipt") EXCEPT !.node[x].asked = TRUE], x, how), x)
    IN /\ n.up /\ pool[x].down # <<>>
       /\ \E how \in Choices(x) :
            CASE ~n.table /\ n.seen -> Free(answer(s, "maybe"))      \* Unknown
              [] ~n.table /\ how = "full" -> Free(answer([s EXCEPT !.node[x].seen = TRUE], "no"))
              [] ~n.table /\ ~n.seen -> Free(wait(Admit(s, x), how))
              [] n.exec = "relay" -> Free(answer(s, "maybe"))
              [] n.exec = "done" -> Free(answer(s, n.res))
              [] OTHER -> Free(wait(s, how))

\* caller/receive.go Answer
ReceiveAnswer(x) ==
    LET s == PoolPopped(x)
        r == pool[x].up[1].res
    IN /\ PoolHas(x, "ANSWER")
       /\ IF r # "receipt" THEN Free(OwnResult(s, x, r))
          ELSE IF Given(s, x) THEN Free(s)
          ELSE Free([s EXCEPT !.call.received = @ \cup {x}, !.call.request[x] = IF @ = "sent" THEN "confirmed" ELSE @])

\* caller/caller.go LinkDown, direct/request.go LinkDown: a connection to x has ended.
CallerLinkDown(s, x) ==
    LET a == IF s.call.orphans[x] \in {"open", "spread"}
             THEN LinkBroke([s EXCEPT !.call.orphans[x] = "broken", !.call.broken = @ \cup {<<Root, x>>}])
             ELSE s
        b == IF s.call.request[x] \in {"sent", "confirmed"} THEN Request(a, x) ELSE a
    IN IF s.call.done THEN s ELSE Update(b, Root)

\* caller/caller.go wake, missingAt. The time can pass at any moment.
MissingTargets ==
    /\ call.missing /\ ~call.done
    /\ Free(CallMissing([Now EXCEPT !.call.missing = FALSE], Others))

\* direct/request.go giveUp: all paths to a node have failed. The code knows whether bytes may have been sent.
\* Here both are possible if the node has not received the request.
RequestFailed(t) ==
    /\ ~node[t].up /\ call.request[t] \in {"sent", "confirmed"} /\ ~call.done
    /\ \E maybeSent \in (IF t \in call.reached THEN {TRUE} ELSE BOOLEAN) :
        LET s == [Now EXCEPT !.call.request[t] = "failed", !.call.maybeSent = IF maybeSent THEN @ ELSE @ \ {t}]
        IN IF node[Root].relay.closed \/ (call.spread /\ ~Returns(s, t))
           THEN Free(Give(s, t, WithoutResult(s, t)))
           ELSE Free(s)

\* caller/caller.go MemberChanged: a node is down.
MemberDown(t) ==
    /\ ~node[t].up /\ ~Given(Now, t) /\ ~call.done
    /\ Free(Give(Now, t, WithoutResult(Now, t)))

\* caller/caller.go wake, endAt: the deadline.
Deadline ==
    /\ ~call.done
    /\ LET rest == {t \in Nodes : ~Given(Now, t)}
           v == [t \in Nodes |-> IF t \in rest THEN WithoutResult(Now, t) ELSE call.verdict[t]]
       IN Free([Now EXCEPT !.call.verdict = v, !.call.given = [t \in Nodes |-> IF t \in rest THEN @[t] + 1 ELSE @[t]],
                           !.call.done = TRUE])

----------------------------------------------------------------------------
(* Faults.                                                                 *)

Crash(x) ==
    /\ x \in Mortal /\ node[x].up /\ Spend("crash")
    /\ Become([Now EXCEPT
        !.node[x] = [Blank EXCEPT !.up = FALSE, !.runs = node[x].runs],
        !.wire = [l \in Links |-> IF l \in LinksOf(x)
            THEN [wire[l] EXCEPT !.broken = TRUE, !.st[EndOf(l, x)] = "down", !.queue[EndOf(l, x)] = <<>>] ELSE wire[l]],
        !.pool[x] = [down |-> <<>>, up |-> <<>>]])

\* The caller notices the end of the pooled connection to a crashed node.
PoolDown(x) ==
    /\ ~node[x].up /\ call.orphans[x] \in {"open", "spread"}
    /\ Free(CallerLinkDown(Now, x))

\* A pooled connection breaks. Messages on their way are lost, and both ends notice it.
PoolBreak(x) ==
    /\ node[x].up /\ (pool[x].up # <<>> \/ pool[x].down # <<>>) /\ Spend("pool")
    /\ LET a == [Now EXCEPT !.pool[x] = [down |-> <<>>, up |-> <<>>], !.node[x].asked = FALSE]
           b == IF ~(Open(a, x) /\ Relay(a, x).orphan) THEN a
                ELSE Report([a EXCEPT !.node[x].relay.resend = TRUE], x, FALSE)   \* echo/relay.go LinkDown
       IN Become(CallerLinkDown(b, x))

\* A link breaks. Earlier messages can still arrive, until an end notices it.
Break(l) ==
    /\ ~wire[l].broken /\ wire[l].st \notin {<<"new", "new">>}
    /\ IF wire[l].st = <<"drain", "drain">> THEN UNCHANGED left ELSE Spend("break")
    /\ Become([Now EXCEPT !.wire[l].broken = TRUE,
                          !.wire[l].st = [e \in {1, 2} |-> IF @[e] = "new" THEN "down" ELSE @[e]]])

\* LinkDown in receiver/receiver.go, echo/relay.go and caller/caller.go.
LinkDown(l, x) ==
    LET who == PeerOn(l, x)
        s == [Now EXCEPT !.wire[l].st[EndOf(l, x)] = "down", !.wire[l].queue[EndOf(l, x)] = <<>>]
        p == node[x].relay
        owed == IF p.has THEN l \in DOMAIN p.branch /\ ~p.closed ELSE FALSE
        unresolved == IF owed THEN p.branch[l] # "resolved" ELSE FALSE
        a == [s EXCEPT !.node[x].relay.branch[l] = "resolved"]
        b == IF ~unresolved \/ Fault = "break-not-resolved" THEN s
             ELSE IF x # Root THEN [a EXCEPT !.node[x].unsent = @ \cup {Reset(x, who)}]
             ELSE IF call.done THEN a
             ELSE LinkBroke([a EXCEPT !.call.broken = @ \cup {<<Root, who>>}])
        orphaned == IF p.has THEN x # Root /\ ~p.closed /\ (p.parent = l \/ (p.orphan /\ who = Root)) ELSE FALSE
        c == [b EXCEPT !.node[x].relay.orphan = TRUE, !.node[x].relay.resend = TRUE]
        d == IF ~orphaned THEN b ELSE IF OwesNothing(c, x) THEN c ELSE Report(c, x, FALSE)
        f == Update(d, x)
    IN /\ node[x].up /\ wire[l].broken /\ St(Now, l, x) \in {"up", "drain"}
       /\ Free(IF x = Root THEN CallerLinkDown(f, who) ELSE f)

\* multicall.go NeighborUp, NeighborDraining: each end at its own time.
NeighborUp(l, x) ==
    /\ node[x].up /\ St(Now, l, x) = "new" /\ ~wire[l].broken
    /\ Free([Now EXCEPT !.wire[l].st[EndOf(l, x)] = "up"])
NeighborDraining(l, x) ==
    /\ node[x].up /\ St(Now, l, x) = "up" /\ ~wire[l].broken
    /\ IF St(Now, l, PeerOn(l, x)) = "drain" THEN UNCHANGED left ELSE Spend("drain")
    /\ Become([Now EXCEPT !.wire[l].st[EndOf(l, x)] = "drain"])

\* missing.go behindSilent: the result of a node must pass a silent node.
RECURSIVE BehindIn(_, _, _)
BehindIn(silent, x, steps) ==
    LET p == call.parents[x]
    IN steps > 0 /\ p > 0 /\ (p = silent \/ BehindIn(silent, p, steps - 1))

\* missing.go callBehindSilent: a node is silent, or only slow.
RECURSIVE RequestAll(_, _)
RequestAll(s, targets) ==
    IF targets = {} THEN s
    ELSE LET t == CHOOSE t \in targets : TRUE IN RequestAll(Request(s, t), targets \ {t})
Silence ==
    /\ Open(Now, Root) /\ ~call.done /\ Spend("silence")
    /\ \E silent \in Others : Become(RequestAll(Now, {t \in Others :
        ~Given(Now, t) /\ call.request[t] = "none" /\ (t \notin call.received \/ BehindIn(silent, t, N))}))

\* direct/request.go Wake: no confirmation in time, so the request is sent again.
AnotherCopy(t) ==
    /\ call.request[t] = "sent" /\ ~call.done /\ Spend("copy")
    /\ Become(Request(Now, t))

\* receiver/table.go makeRoom: a finished call is removed from the table. The window remembers it.
Forget(x) ==
    /\ x # Root /\ node[x].up /\ node[x].table /\ Settled(Now, x) /\ ~Open(Now, x) /\ Spend("forget")
    /\ Become([Now EXCEPT !.node[x] = [Blank EXCEPT !.seen = node[x].seen, !.runs = node[x].runs]])

\* echo/relay.go Expire: the deadline of a node, which is earlier than that of its parent.
Expire(x) ==
    /\ x # Root /\ node[x].up /\ Open(Now, x) /\ Spend("late")
    /\ Become(Report([Now EXCEPT !.node[x].relay.closed = TRUE], x, TRUE))

----------------------------------------------------------------------------
\* caller/start.go Start.
Start ==
    LET verdict == [t \in Nodes |-> IF t \in Excluded THEN "no" ELSE "none"]
        w == [l \in Links |-> [st |-> IF l \in Spare THEN <<"new", "new">> ELSE <<"up", "up">>,
                               broken |-> FALSE, queue |-> <<<<>>, <<>>>>]]
        s == [node |-> [x \in Nodes |-> Blank], wire |-> w,
              pool |-> [x \in Nodes |-> [down |-> <<>>, up |-> <<>>]],
              call |-> [verdict |-> verdict, given |-> [t \in Nodes |-> IF t \in Excluded THEN 1 ELSE 0],
                     received |-> {}, maybeSent |-> {}, reached |-> {}, forwarded |-> FALSE,
                     parents |-> [x \in Nodes |-> -1], broken |-> {}, orphans |-> [x \in Nodes |-> "no"],
                     request |-> [t \in Nodes |-> "none"], spread |-> FALSE, missing |-> FALSE, done |-> FALSE]]
        a == Forward([Admit(s, Root) EXCEPT !.node[Root].relay = NewRelay(0)], Root, 0)
        b == [a EXCEPT !.call.forwarded = DOMAIN Relay(a, Root).branch # {}]
    IN Update(Decide(b, Root, "run"), Root)

Init ==
    /\ node = Start.node /\ wire = Start.wire /\ pool = Start.pool /\ call = Start.call
    /\ left = [crash |-> Crashes, break |-> Breaks, drain |-> Drains, pool |-> PoolBreaks, silence |-> Silences,
               copy |-> Copies, forget |-> Forgets, late |-> Lates]

\* What the protocol does without faults, timeouts and the deadline.
Step ==
    \/ \E l \in Links : \E x \in {Ends[l][1], Ends[l][2]} :
        ReceiveCall(l, x) \/ ReceiveCallAccepted(l, x) \/ ReceiveCallDuplicate(l, x) \/ ReceiveEcho(l, x) \/ LinkDown(l, x)
    \/ \E x \in Nodes : Flush(x) \/ HandlerDone(x)
    \/ \E x \in Others : ReceiveOrphanResults(x) \/ ReceiveAsk(x) \/ ReceiveAnswer(x) \/ PoolDown(x) \/ RequestFailed(x)
    \/ MissingTargets
    \/ \E l \in Links : \E x \in {Ends[l][1], Ends[l][2]} : NeighborUp(l, x) /\ St(Now, l, PeerOn(l, x)) # "new"

Next ==
    \/ Step
    \/ \E l \in Links : \/ Break(l)
                        \/ \E x \in {Ends[l][1], Ends[l][2]} : NeighborUp(l, x) \/ NeighborDraining(l, x)
    \/ \E x \in Others : Crash(x) \/ PoolBreak(x) \/ AnotherCopy(x) \/ Forget(x) \/ Expire(x) \/ MemberDown(x)
    \/ Silence
    \/ Deadline

Spec == Init /\ [][Next]_vars

----------------------------------------------------------------------------
(* What must hold.                                                         *)

\* M1: no target has two verdicts, and each has one when the call is done.
M1_OneVerdictEach ==
    /\ \A t \in Nodes : call.given[t] <= 1
    /\ call.done => \A t \in Nodes : call.given[t] = 1

\* M3: a node with the verdict "executed: no" has not run the call, and does not run it later.
M3_NoIsTrue == \A t \in Nodes : call.verdict[t] = "no" => node[t].runs = 0
M3_YesIsTrue == \A t \in Nodes : call.verdict[t] = "yes" => node[t].runs >= 1

\* M4: no node runs the call twice.
M4_AtMostOneRun == \A t \in Nodes : node[t].runs <= 1

\* Only faults, timeouts and the deadline can still happen: no Step is enabled. (~ENABLED Step is the same, and takes six
\* times as long.)
Stuck ==
    /\ \A l \in Links : \A x \in {Ends[l][1], Ends[l][2]} :
        node[x].up => /\ St(Now, l, x) \in {"up", "drain"} => wire[l].queue[EndOf(l, x)] = <<>> /\ ~wire[l].broken
                      /\ St(Now, l, x) = "new" => wire[l].broken \/ St(Now, l, PeerOn(l, x)) = "new"
    /\ \A x \in Nodes : node[x].up => node[x].exec # "running" \/ x \in Hung
    /\ \A x \in Others :
        /\ pool[x].up = <<>>
        /\ IF node[x].up
           THEN /\ pool[x].down = <<>>
                /\ Open(Now, x) => /\ node[x].relay.reported = HasSpread(Now, x)
                                   /\ node[x].unsent = {} \/ ~(Flushes \/ HasSpread(Now, x))
           ELSE call.orphans[x] \notin {"open", "spread"} /\ (call.request[x] \in {"sent", "confirmed"} => call.done)
    /\ call.missing => call.done

\* M2: a call ends without its deadline: when only the deadline is left, each target has its verdict, except those whose
\* handler hangs.
M2_EndsByItself == Stuck => \A t \in Nodes \ Hung : call.verdict[t] # "none"
=============================================================================
