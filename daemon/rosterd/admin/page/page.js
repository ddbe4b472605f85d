/* Keeps the status page or an explanation up to date: fetches it after each event of the daemon, and at intervals.
 *
 * The daemon renders the page. The script replaces the nodes that differ, one by one, so that focus, selection and
 * opened details stay, and a screen reader announces only the new parts of live regions. */
"use strict";

(() => {
  const WITH_EVENTS_MS = 2000; // traffic and ages change without an event
  const WITHOUT_EVENTS_MS = 500;
  const WHILE_HIDDEN_MS = 30000; // title and icon are still seen
  const MAX_REST_MS = 5000;
  const AFTER_FAILURE_MS = 1000;
  const AFTER_EVENT_MS = 30; // events often arrive several at once
  const AFTER_INPUT_MS = 150;
  const EVENTS_AGAIN_MS = 30000; // after the daemon has refused the stream
  const TIMEOUT_MS = 5000;

  const page = document.getElementById("page");
  const lost = document.getElementById("lost");
  const icon = document.querySelector("link[rel=icon]");
  let source = null;
  let timer = null;
  let dueAt = Infinity;
  let refreshing = false;
  let fetchedAt = Date.now(); // this clock also runs while the reader's machine sleeps

  function refreshIn(milliseconds) {
    const delay = document.hidden ? WHILE_HIDDEN_MS : milliseconds;
    const at = performance.now() + delay;
    if (at >= dueAt) return;
    clearTimeout(timer);
    dueAt = at;
    timer = setTimeout(refresh, delay);
  }

  async function refresh() {
    dueAt = Infinity;
    if (refreshing) return refreshIn(AFTER_EVENT_MS);
    refreshing = true;
    const began = performance.now();
    try {
      show(await fetched());
      // A page that takes long to make is fetched less often.
      const rest = Math.min(10 * (performance.now() - began), MAX_REST_MS);
      refreshIn(Math.max(rest, isLive() ? WITH_EVENTS_MS : WITHOUT_EVENTS_MS));
    } catch (_) {
      showAsStale();
      refreshIn(AFTER_FAILURE_MS);
    } finally {
      refreshing = false;
    }
  }

  async function fetched() {
    const response = await fetch(location.pathname + location.search, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    const found = new DOMParser().parseFromString(await response.text(), "text/html");
    if (!found.getElementById("page")) throw new Error("another page");
    return found;
  }

  function show(found) {
    const wanted = found.getElementById("page");
    wanted.querySelector(".live").textContent = isLive() ? ", live" : ", polling";
    keepingFocus(() => adopt(page, wanted));
    showInTab(found.title, found.querySelector("link[rel=icon]").getAttribute("href"));
    lost.replaceChildren();
    fetchedAt = Date.now();
  }

  function showInTab(title, iconUrl) {
    document.title = title;
    if (icon.getAttribute("href") !== iconUrl) icon.setAttribute("href", iconUrl);
  }

  // --- data that may be out of date ---------------------------------------------------------------------------

  // The next `show` undoes all of this.
  function showAsStale() {
    if (isStale()) return;
    page.classList.add("stale");
    const [verdict, ...others] = page.querySelectorAll(".verdict");
    verdict.className = "verdict waiting";
    verdict.textContent = "Unknown";
    for (const other of [...others, ...page.querySelectorAll(".title .count, .up-count")]) other.textContent = "";
    for (const state of page.querySelectorAll(".state")) {
      state.className = "state waiting";
      state.textContent = "unknown";
    }
    for (const chip of page.querySelectorAll(".chip")) {
      chip.className = "chip waiting";
      chip.removeAttribute("title");
    }
    lost.textContent = `rosterd is unreachable. Showing data from ${page.querySelector(".asof time").textContent}.`;
    showInTab(lost.dataset.title, lost.dataset.icon);
    showAge();
  }

  function isStale() {
    return page.classList.contains("stale");
  }

  // The age is not in the alert, which a screen reader would then repeat each second.
  function showAge() {
    if (isStale()) page.querySelector(".live").textContent = `, ${duration((Date.now() - fetchedAt) / 1000)} ago`;
  }

  function duration(seconds) {
    const units = [["s", 1, 100], ["min", 60, 100], ["h", 3600, 48], ["d", 86400, Infinity]];
    const [unit, length] = units.find(([, length, limit]) => seconds < length * limit);
    return `${Math.round(seconds / length)} ${unit}`;
  }

  // --- events -------------------------------------------------------------------------------------------------

  function isLive() {
    return source !== null && source.readyState === EventSource.OPEN;
  }

  function listen() {
    if (source || document.hidden) return;
    source = new EventSource("v1/events");
    source.onmessage = () => refreshIn(AFTER_EVENT_MS);
    source.onopen = () => refreshIn(0);
    source.onerror = () => {
      refreshIn(0);
      if (source && source.readyState === EventSource.CLOSED) {
        source = null;
        setTimeout(listen, EVENTS_AGAIN_MS);
      }
    };
  }

  // A hidden page holds no connection.
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) {
      clearTimeout(timer);
      dueAt = Infinity;
      if (source) source.close();
      source = null;
    }
    listen();
    refreshIn(0);
  });

  // --- replacing what differs ---------------------------------------------------------------------------------

  // A row loses the focus when it moves. If the row is gone, its table or its service gets the focus.
  function keepingFocus(change) {
    const around = [];
    for (let node = document.activeElement; page.contains(node); node = node.parentElement) around.push(node);
    change();
    for (const node of around.filter((each) => each.isConnected)) {
      const target = node.matches("details") ? node.querySelector("summary") : node;
      if (target !== document.activeElement) target.focus({ preventScroll: true });
      if (target === document.activeElement) return;
    }
  }

  function adopt(here, wanted) {
    // The reader opens and closes details; the daemon does so only when a search begins, changes or ends.
    if (here.getAttribute("data-opened") !== wanted.getAttribute("data-opened")) here.open = wanted.open;
    for (const { name, value } of wanted.attributes) {
      if (name !== "open" && here.getAttribute(name) !== value) here.setAttribute(name, value);
    }
    for (const { name } of [...here.attributes]) {
      // Opened details stay open, and the highlight of a fresh change continues.
      if (!wanted.hasAttribute(name) && !["open", "data-fresh"].includes(name)) here.removeAttribute(name);
    }
    // Removals come first: no remaining node has to be moved then, which would lose its selection.
    const keys = new Set([...wanted.children].map(keyOf));
    for (const child of [...here.children]) {
      if (!keys.has(keyOf(child)) && keyOf(child) !== null) child.remove();
    }
    let at = here.firstChild;
    for (const child of [...wanted.childNodes]) {
      const found = match(at, child);
      if (!found) {
        here.insertBefore(fresh(document.importNode(child, true)), at);
        continue;
      }
      if (found === at) at = at.nextSibling;
      else here.insertBefore(found, at);
      if (found.nodeType !== Node.ELEMENT_NODE) {
        if (found.data !== child.data) found.data = child.data;
      } else {
        const before = stateOf(found);
        adopt(found, child);
        if (stateOf(found) !== before) fresh(found);
      }
    }
    while (at) {
      const next = at.nextSibling;
      at.remove();
      at = next;
    }
  }

  function match(at, child) {
    const key = keyOf(child);
    if (key === null) return at && at.nodeName === child.nodeName && keyOf(at) === null ? at : null;
    for (let node = at; node; node = node.nextSibling) {
      if (node.nodeName === child.nodeName && keyOf(node) === key) return node;
    }
    return null;
  }

  // The word for the state of a server, by the row of that server; every other node has none.
  function stateOf(node) {
    const state = node.matches("tr[data-key]") ? node.querySelector(".state") : null;
    return state && state.textContent;
  }

  function keyOf(node) {
    return node.nodeType === Node.ELEMENT_NODE ? node.getAttribute("data-key") : null;
  }

  function fresh(node) {
    if (keyOf(node) !== null) {
      node.setAttribute("data-fresh", "");
      node.addEventListener("animationend", () => node.removeAttribute("data-fresh"), { once: true });
    }
    return node;
  }

  // --- finding servers ----------------------------------------------------------------------------------------

  // The daemon searches, since the page has only some of thousands of servers; the address of the page has the search.
  function searchWhileTyping(find) {
    const field = find.querySelector("input");
    find.querySelector("button").hidden = true;
    find.addEventListener("submit", (event) => event.preventDefault());
    find.addEventListener("input", () => {
      const wanted = field.value.trim();
      history.replaceState(null, "", wanted ? `?find=${encodeURIComponent(wanted)}` : "./");
      refreshIn(AFTER_INPUT_MS);
    });
  }

  document.querySelectorAll("#find").forEach(searchWhileTyping);
  setInterval(showAge, 1000);
  listen();
  refreshIn(0);
})();
