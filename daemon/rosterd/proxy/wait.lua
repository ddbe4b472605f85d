-- HAProxy action: `http-request lua.wait_for_server BACKEND MILLISECONDS` holds a request until the backend has a usable
-- server that is no backup. Only then it sets txn.may_go: HAProxy also ends the action when the client leaves.

local POLL_MS = 50
local polled = {}

local function now_ms()
    local now = core.now()
    return now.sec * 1000 + now.usec // 1000
end

-- All requests that wait for one backend share one poll.
local function has_server(backend)
    local now, last = now_ms(), polled[backend]
    if last == nil or math.abs(now - last.at) >= POLL_MS then
        last = { at = now, is_up = core.backends[backend]:get_stats().act > 0 }
        polled[backend] = last
    end
    return last.is_up
end

core.register_action("wait_for_server", { "http-req" }, function(txn, backend, limit_ms)
    for _ = 1, math.ceil(tonumber(limit_ms) / POLL_MS) do
        core.msleep(POLL_MS)
        -- After a reload only the new worker gets new servers. The backup server leads the request there.
        if has_server(backend) or txn.sf:stopping() == "1" then
            txn:set_var("txn.may_go", true)
            return
        end
    end
end, 2)
