-- HAProxy actions that hold a request while its backend has no usable server. The backend's backup server leads to them.
--
--   lua.wait GRACE_MILLISECONDS                the backend is txn.waits_for. Each request waits for txn.wait_ms; if that
--                                              is 0, until the backend has been silent for the grace period
--   lua.wait_for_server BACKEND MILLISECONDS   each request waits this long; for templates copied from 0.2.0
--
-- If txn.canary names a backend, a server of that one ends the wait too. txn.backend is then where the request goes on.
-- txn.may_go is set only if it does. A request with txn.is_surplus does not wait.
--
-- `lua.wait` works as `tcp-request content`, while the request fits into a buffer, and as `http-request`.

local WAIT_SERVER = "rosterd:wait"
local POLL_MS = 50
local WAKE_GAP_MS = 0.5
local MAX_SLEEP_MS = 1000
local RESTORE_MS = 250
local RETRIED_WITHIN_MS = 6000

local polls = {}
local last_wakes = {}
local outages = {}
local full = {}
local has_polled = false

local function now_ms()
    local now = core.now()
    return now.sec * 1000 + now.usec // 1000
end

-- A backend can be removed at any time, and the map can name one that is not there yet.
local NO_STATS = { act = 0, bck = 0 }

local function poll(backend)
    local proxy = core.backends[backend]
    local stats = proxy and proxy:get_stats() or NO_STATS
    has_polled = true
    polls[backend] = {
        at = now_ms(),
        is_gone = stats == NO_STATS,
        is_up = stats.act > 0,
        backups = stats.bck,
        responses = stats.hrsp_2xx, -- HAProxy makes the other kinds itself too, such as 400 when a client leaves
    }
    return polls[backend]
end

-- All requests that wait for one backend share one poll.
local function recent_poll(backend)
    local last = polls[backend]
    return last and math.abs(now_ms() - last.at) < POLL_MS and last or poll(backend)
end

-- A stale poll that shows a server would send a new request straight back here.
local function poll_for_new_request(backend)
    local last = recent_poll(backend)
    return last.is_up and poll(backend) or last
end

-- The requests of one backend take turns to wake up. A thousand that woke every POLL_MS would keep HAProxy too busy to
-- add the servers that they wait for.
local function sleep_ms(backend)
    local now = now_ms()
    local turn = (last_wakes[backend] or 0) + WAKE_GAP_MS
    last_wakes[backend] = math.min(math.max(turn, now + POLL_MS), now + MAX_SLEEP_MS)
    return math.floor(last_wakes[backend] - now)
end

local function first_up(backends, read)
    for _, backend in ipairs(backends) do
        if read(backend).is_up then
            return backend
        end
    end
end

-- An outage of the first backend lasts until one of them has a server.
local function outage_of(backends)
    outages[backends[1]] = outages[backends[1]] or { backends = backends, since = now_ms() }
    return outages[backends[1]]
end

local function wait_server(backend)
    local proxy = core.backends[backend]
    return proxy and proxy.servers[WAIT_SERVER]
end

-- With weight 0 the backup server gets no request, so HAProxy acts as it would without it.
local function stop_holding(backends)
    local server = wait_server(backends[1])
    if server then
        outage_of(backends).has_stopped = true
        server:set_weight("0")
    end
end

-- A surplus request that comes here costs a second connection and a run of Lua. For up to RESTORE_MS, HAProxy itself
-- refuses those that follow. A server that returns meanwhile gets them at once.
local function refuse_more(backend)
    local server = not full[backend] and wait_server(backend)
    if server then
        server:set_weight("0")
        full[backend] = true
    end
end

local function admit_more(backend)
    local server = full[backend] and wait_server(backend)
    full[backend] = nil
    local has_stopped = outages[backend] and outages[backend].has_stopped
    if server and not has_stopped then
        server:set_weight("1")
    end
end

-- The frontend takes a canary's backup server for a usable one. It stays until the requests under way have been retried.
local function note_empty_canary(canary)
    if now_ms() >= outage_of({ canary }).since + RETRIED_WITHIN_MS then
        stop_holding({ canary })
    end
end

local function end_outages()
    while true do
        local had_polled = has_polled
        has_polled = false
        core.msleep(RESTORE_MS)
        while next(full) do
            admit_more(next(full))
        end
        -- Lua's garbage keeps a removed backend, whose name HAProxy then refuses to use again.
        if had_polled and not has_polled and not next(outages) then
            collectgarbage()
        end
        -- HAProxy may run an action in the middle of a loop, which then must not have removed a key.
        local ended = {}
        for name, outage in pairs(outages) do
            if first_up(outage.backends, poll) or polls[name].is_gone then
                ended[name] = outage
            end
        end
        for name, outage in pairs(ended) do
            outages[name] = nil
            local server = outage.has_stopped and wait_server(name)
            if server then
                server:set_weight("1")
            end
        end
    end
end

local function let_go(txn, backend)
    txn:set_var("txn.backend", backend)
    txn:set_var("txn.may_go", true)
    return act.CONTINUE
end

-- HAProxy calls the action again after each `act.YIELD`. `on_outage` returns what ends the wait, or nothing.
local function holding(on_outage)
    return function(txn, backend, limit_ms)
        if txn:get_var("txn.may_go") then
            return act.CONTINUE
        end
        local backends, since = { backend, txn:get_var("txn.canary") }, txn:get_var("txn.waits_since")
        local read = since and recent_poll or poll_for_new_request
        if backends[2] and not read(backends[2]).is_up then
            note_empty_canary(backends[2])
        end
        -- After a reload only the new worker gets new servers. The backup server leads the request there.
        local found = first_up(backends, read) or txn.sf:stopping() == "1" and backend
        if found then
            admit_more(backend)
            return let_go(txn, found)
        end
        if txn:get_var("txn.is_surplus") or polls[backend].is_gone then
            refuse_more(backend)
            return act.CONTINUE
        end
        txn:set_var("txn.waits_since", since or now_ms())
        act.wake_time(sleep_ms(backend))
        return on_outage(txn, backends, tonumber(limit_ms)) or act.YIELD
    end
end

local wait_for_server = holding(function(txn, _, limit_ms)
    return now_ms() >= txn:get_var("txn.waits_since") + limit_ms and act.CONTINUE
end)

local grace_period = holding(function(txn, backends, limit_ms)
    local outage, stats = outage_of(backends), recent_poll(backends[1])
    -- A server that still completes requests is overloaded, not gone.
    if outage.responses ~= stats.responses then
        outage.responses, outage.ends_at = stats.responses, now_ms() + limit_ms
    end
    -- A backup server of the template's own takes over at once.
    if stats.backups > 1 or now_ms() >= outage.ends_at then
        stop_holding(backends)
        return let_go(txn, backends[1])
    end
end)

local function wait(txn, grace_ms)
    local backend, wait_ms = txn:get_var("txn.waits_for"), txn:get_var("txn.wait_ms")
    -- The name comes with the connection, and must not lead to a backend whose requests never wait.
    if not (txn:get_var("txn.waits_since") or backend and wait_server(backend)) then
        return act.CONTINUE
    end
    if wait_ms > 0 then
        return wait_for_server(txn, backend, wait_ms)
    end
    return grace_period(txn, backend, grace_ms)
end

local function unparsed(action)
    return function(txn, ...)
        -- HAProxy allows no further wait here once the buffer is full or the client has left.
        return txn.req:may_recv() and action(txn, ...) or act.CONTINUE
    end
end

core.register_action("wait", { "tcp-req" }, unparsed(wait), 1)
core.register_action("wait", { "http-req" }, wait, 1)
core.register_action("wait_for_server", { "http-req" }, wait_for_server, 2)
core.register_task(end_outages)
