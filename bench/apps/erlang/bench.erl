%% The benchmark application for Distributed Erlang. It obeys the orders of the Go package load, with what OTP has for calls and
%% messages to all nodes: erpc:multicall and gen_server:abcast. In our measurements erpc:multicall was faster than
%% gen_server:multi_call.
%%
%%   erl ... -s bench -extra NODE...    connects to the nodes
-module(bench).
-behaviour(gen_server).
-export([start/0, echo/1, init/1, handle_call/3, handle_cast/2]).

-define(SIZE, 32).
-define(QUIET, 5000). % milliseconds without a new message after which the missing ones are lost

start() ->
    {ok, _} = gen_server:start({local, bench}, ?MODULE, [], []),
    spawn(fun() -> ok = net_kernel:monitor_nodes(true), watch() end),
    Nodes = [list_to_atom(Name) || Name <- init:get_plain_arguments()],
    spawn(fun() -> connect(Nodes), obey(Nodes) end).

%% The table has the number of running nodes with the time of its last change, and the arrival of each single message.
watch() ->
    receive _ -> ets:insert(bench, {members, length(nodes()) + 1, os:system_time(nanosecond)}) end,
    watch().

connect([]) -> ok;
connect([Node | Rest] = Nodes) ->
    case Node =:= node() orelse net_kernel:connect_node(Node) of
        true -> connect(Rest);
        false -> timer:sleep(200), connect(Nodes)
    end.

obey(Nodes) ->
    case io:get_line("") of
        eof -> halt();
        Line ->
            io:put_chars(obey([word(Word) || Word <- string:lexemes(Line, " \n")], Nodes)),
            obey(Nodes)
    end.

word(Text) ->
    case string:to_integer(Text) of
        {Number, ""} -> Number;
        _ -> Text
    end.

obey(["ready", Count], Nodes) ->
    case call(Nodes) of
        Count -> "{}\n";
        _ -> timer:sleep(50), obey(["ready", Count], Nodes)
    end;
obey(["call", "all", Count, Callers, ?SIZE, Milliseconds], Nodes) ->
    Self = self(),
    Began = erlang:monotonic_time(nanosecond),
    End = Began + Milliseconds * 1000000,
    Pids = [spawn_link(fun() -> Self ! {self(), calls(Nodes, Count, Began, End, [], 0)} end) || _ <- lists:seq(1, Callers)],
    Results = [receive {Pid, Result} -> Result end || Pid <- Pids],
    Seconds = (erlang:monotonic_time(nanosecond) - Began) / 1.0e9,
    Took = lists:sort(lists:append([T || {T, _} <- Results])),
    P50 = lists:nth(length(Took) div 2 + 1, Took) / 1.0e6,
    io_lib:format("{\"count\":~b,\"complete\":~b,\"p50_ms\":~f,\"seconds\":~f}~n",
                  [length(Took), lists:sum([C || {_, C} <- Results]), P50, Seconds]);
obey(["subscribe", "all"], _) ->
    "{}\n";
obey(["publish", "all", Run, Size, Milliseconds], Nodes) ->
    End = erlang:monotonic_time(millisecond) + Milliseconds,
    io_lib:format("{\"count\":~b}~n", [publish(Nodes, binary:copy(<<Run>>, Size), End, 0)]);
obey(["put", Run, Count, Size, Pause], Nodes) ->
    times([put_one(Nodes, {single, Run, I, Count, binary:copy(<<0>>, Size)}, Pause) || I <- lists:seq(1, Count)]);
obey(["arrived", Run], _) ->
    times(arrived(Run, ?QUIET));
obey(["members", Count], Nodes) ->
    case ets:lookup(bench, members) of
        [{members, Count, Since}] -> io_lib:format("{\"count\":~b,\"last\":~b}~n", [Count, Since]);
        _ -> timer:sleep(250), obey(["members", Count], Nodes)
    end;
obey(["await", Run, Count], _) ->
    io_lib:format("{\"count\":~b,\"last\":~b}~n", await(Run, Count, 0, erlang:system_time(nanosecond))).

calls(Nodes, Count, From, End, Took, Complete) ->
    Replies = call(Nodes),
    Now = erlang:monotonic_time(nanosecond),
    All = [Now - From | Took],
    Full = if Replies =:= Count -> Complete + 1; true -> Complete end,
    if Now < End -> calls(Nodes, Count, Now, End, All, Full); true -> {All, Full} end.

call(Nodes) ->
    length([reply || {ok, _} <- erpc:multicall(Nodes, ?MODULE, echo, [binary:copy(<<0>>, ?SIZE)])]).

echo(Payload) -> Payload.

publish(Nodes, Message, End, Count) ->
    [gen_server:abcast(Nodes, bench, Message) || _ <- lists:seq(1, 100)],
    case erlang:monotonic_time(millisecond) < End of
        true -> publish(Nodes, Message, End, Count + 100);
        false -> Count + 100
    end.

await(Run, Count, Had, Last) ->
    Have = gen_server:call(bench, {count, Run}, infinity),
    Now = erlang:system_time(nanosecond),
    if
        Have >= Count -> [Have, Now];
        Have > Had -> timer:sleep(1), await(Run, Count, Have, Now);
        Now - Last > ?QUIET * 1000000 -> [Have, Last];
        true -> timer:sleep(1), await(Run, Count, Have, Last)
    end.

put_one(Nodes, Message, Pause) ->
    Sent = os:system_time(nanosecond),
    gen_server:abcast(Nodes, bench, Message),
    timer:sleep(Pause),
    Sent.

%% Messages arrive in order, so the last one completes the run. Without it, the whole run counts as lost.
arrived(_, Wait) when Wait =< 0 -> [];
arrived(Run, Wait) ->
    case ets:match(bench, {{Run, '$1'}, '$1', '_'}) of
        [] -> timer:sleep(20), arrived(Run, Wait - 20);
        _ -> lists:append(ets:match(bench, {{Run, '_'}, '_', '$1'}))
    end.

times(Times) -> io_lib:format("{\"times\":~w}~n", [Times]).

%% The server counts the messages of the current run.

init([]) ->
    ets:new(bench, [named_table, public, ordered_set]),
    {ok, {none, 0}}.

handle_call({count, Run}, _, {Run, Have}) -> {reply, Have, {Run, Have}};
handle_call({count, _}, _, State) -> {reply, 0, State}.

handle_cast({single, Run, I, Count, _}, State) ->
    ets:insert(bench, {{Run, I}, Count, os:system_time(nanosecond)}),
    {noreply, State};
handle_cast(<<Run, _/binary>>, {Run, Have}) -> {noreply, {Run, Have + 1}};
handle_cast(<<Run, _/binary>>, _) -> {noreply, {Run, 1}}.
