#!/usr/bin/env escript
%% A store with one file per key. The argument `false` omits its syncs. A disk error ends it.
-mode(compile).

main([Syncs]) ->
    put(syncs, list_to_atom(Syncs)),
    {ok, Directory} = file:open(".", [read, raw, directory]),
    %% The previous process may have crashed between a rename and its sync.
    sync(Directory),

    register(store, self()),
    {ok, Listener} = gen_tcp:listen(8080, [{packet, http}, {active, false}, {reuseaddr, true}, {backlog, 128}]),
    spawn(fun() -> accept(Listener) end),
    store(Directory).

accept(Listener) ->
    {ok, Socket} = gen_tcp:accept(Listener),
    spawn(fun() -> accept(Listener) end),
    serve(Socket).

serve(Socket) ->
    case gen_tcp:recv(Socket, 0) of
        {ok, {http_request, _, {abs_path, Path}, _}} ->
            store ! {Socket, string:lexemes(Path, "/")},
            serve(Socket);
        {ok, _Header} -> serve(Socket);
        {error, _} -> closed
    end.

store(Directory) ->
    receive
        {Socket, [Key]} -> respond(Socket, read(Key));
        {Socket, [Key, Value]} ->
            write(Directory, Key, Value),
            respond(Socket, <<>>)
    end,
    store(Directory).

respond(Socket, Body) ->
    gen_tcp:send(Socket, ["HTTP/1.1 200 OK\r\nContent-Length: ", integer_to_list(size(Body)), "\r\n\r\n", Body]).

read(Key) ->
    case file:read_file(Key) of
        {ok, Value} -> Value;
        {error, enoent} -> <<>>
    end.

write(Directory, Key, Value) ->
    {ok, File} = file:open("new", [write, raw]),
    ok = file:write(File, Value),
    sync(File),
    ok = file:close(File),
    ok = file:rename("new", Key),
    sync(Directory).

sync(File) ->
    case get(syncs) of
        true -> ok = file:sync(File);
        false -> ok
    end.
