// Keeps a server-rendered page up to date. This script applies the updates from the websocket, updates ages, requests
// the visible rows of the list, and shows the connection status. It depends on markup.js.
'use strict';

(() => {
  const page = document.body.dataset;
  const byID = (id) => document.getElementById(id);
  const table = byID('list');
  const tbody = byID('rows'); // null on an object's page
  const filter = byID('q');

  // ---- The list. The server filters and sorts it, and sends only a window of its rows.

  const rows = new Map(); // the window's rows by key
  let windowKeys = []; // the window's keys, in the server's order
  const OVERSCAN = 40; // extra rows to request above and below the viewport
  let order = table ? table.dataset.sort : 'name';
  let kind = table ? table.dataset.kind : ''; // the kind filter; "lock" matches all kinds of locks
  let first = 0; // the index of the window's first row in the list
  let length = table ? Number(table.dataset.found) : 0; // rows in the whole list
  let requested = { first: 0, count: 0 };
  let pinned = false; // whether the server was asked to keep the rows in place
  let queryNumber = 0; // the sequence number of the latest query
  let searchNumber = 0; // the number of the latest query that changed the filter or the order
  let answeredNumber = 0; // the number of the latest query that the server has answered

  const currentQuery = () => ({
    number: queryNumber, q: filter.value.slice(0, 1000), kind, cluster: table.dataset.cluster, sort: order,
    ...requested, still: pinned,
  });

  function sendQuery() {
    queryNumber++;
    if (socket && socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify(currentQuery()));
  }

  // search requests the top of the list, at first only its visible rows, after the filter or the order has changed.
  function search() {
    const top = table.getBoundingClientRect().top;
    if (top < 0) scrollBy(0, top - table.tHead.offsetHeight);
    requested = { first: 0, count: Math.ceil(innerHeight / (rowHeight || DEFAULT_ROW_HEIGHT)) };
    sendQuery();
    clearTimeout(overscanTimer); // laying out the extra rows would delay the next keystroke
    overscanTimer = 0;
    searchNumber = queryNumber;
    setTimeout(updateCount, 150);
    saveToURL();
  }

  const DEFAULT_ROW_HEIGHT = 34; // px, until a row has been measured
  let rowHeight = 0; // px; all rows have about the same height

  // visibleRange returns the indexes of the rows in the viewport.
  function visibleRange() {
    const box = tbody.getBoundingClientRect();
    if (!rowHeight && box.height) rowHeight = box.height / tbody.rows.length;
    const at = (y) => Math.min(Math.max(Math.floor((y - box.top) / (rowHeight || DEFAULT_ROW_HEIGHT)) + first, 0), length);
    return { from: at(0), to: at(innerHeight) + 1 };
  }

  let checkScheduled = false;
  let overscanTimer = 0; // delays the request for rows outside the viewport

  // scheduleWindowCheck calls checkWindow before the next repaint.
  function scheduleWindowCheck() {
    if (!checkScheduled) requestAnimationFrame(() => { checkScheduled = false; checkWindow(); });
    checkScheduled = true;
  }

  // checkWindow requests a new window before the viewport reaches the edge of the current one.
  function checkWindow() {
    const { from, to } = visibleRange();
    const end = requested.first + requested.count;
    const marginAbove = from >= Math.min(requested.first + OVERSCAN / 2, requested.first && length);
    const marginBelow = to + OVERSCAN / 2 <= end || end >= length;
    if (marginAbove && marginBelow) return;
    fitWindowToViewport();
    sendQuery();
  }

  function fitWindowToViewport() {
    const { from, to } = visibleRange();
    requested = { first: Math.max(from - OVERSCAN, 0), count: to - from + 2 * OVERSCAN };
  }

  const ROW_INDEX = 'aria-rowindex'; // set here, not by the server

  // applyWindow updates the table from a window message.
  function applyWindow(m) {
    const isLiveUpdate = state === 'live' && m.number === answeredNumber; // not the answer to a new query
    const isNewSearch = answeredNumber < searchNumber && m.number >= searchNumber;
    const inPlace = !m.keys && !outOfOrder && m.first === first; // no row is added, removed or moved
    // Measure before changing the DOM, to avoid a forced layout.
    const anchor = !inPlace && !isNewSearch && table.getBoundingClientRect().top < 0 && [...tbody.rows].find(isVisible);
    const top = anchor && anchor.getBoundingClientRect().top;
    for (const row of m.rows || []) applyRow(row.key, row.html, isLiveUpdate);
    const keepOrder = inUse() && !isNewSearch && m.first === first;
    ({ first, length } = m);
    answeredNumber = m.number;
    if (m.keys) windowKeys = m.keys;
    if (!inPlace) {
      arrangeRows(keepOrder);
      [...tbody.rows].forEach((tr, i) => tr.setAttribute(ROW_INDEX, first + i + 2));
    }
    table.setAttribute('aria-rowcount', length + 1);
    resizeSpacers();
    if (anchor && anchor.isConnected) scrollBy(0, anchor.getBoundingClientRect().top - top);
    lastWindow = m;
    updateCount();
    if (pendingFocusKey) focusPendingRow();
    if (m.number === queryNumber) requested.first = first; // the window follows its rows
    overscanTimer ||= setTimeout(() => { overscanTimer = 0; checkWindow(); }, 300);
  }

  // resizeSpacers makes the page as tall as it would be with all rows.
  function resizeSpacers() {
    const missing = { above: first, below: length - first - tbody.rows.length };
    if (!rowHeight) visibleRange(); // measures rowHeight
    for (const [id, n] of Object.entries(missing)) {
      byID(id).hidden = n <= 0;
      byID(id).rows[0].cells[0].style.height = `${n * rowHeight}px`;
    }
  }

  function applyRow(key, html, isLive) {
    const tr = parseHTML(html).firstElementChild;
    const old = rows.get(key);
    initTimes(tr);
    if (!old) {
      if (isLive) highlight(tr, 'fresh');
      rows.set(key, tr);
      return;
    }
    if (old.hasAttribute(ROW_INDEX)) tr.setAttribute(ROW_INDEX, old.getAttribute(ROW_INDEX));
    const was = { ...old.dataset };
    patch(old, tr);
    const now = old.dataset;
    if (!isLive || old.classList.contains('gone')) return;
    if (was.turn !== now.turn) highlight(old, 'fresh');
    else if (was.depth !== now.depth) highlight(old, 'changed');
    else if (was.holder !== now.holder) highlight(old, 'altered');
  }

  const highlightTimers = new WeakMap(); // by row

  // highlight briefly marks a change in a row. It does not fade, because that would repaint the table in every frame.
  function highlight(tr, className) {
    clearTimeout(highlightTimers.get(tr));
    tr.classList.add(className);
    highlightTimers.set(tr, setTimeout(() => tr.classList.remove('fresh', 'changed', 'altered'), 1500));
  }

  let hovered = false; // the mouse is over the rows

  // inUse reports whether the user may be about to select a row, in which case the rows must not move.
  const inUse = () => hovered || tbody.contains(document.activeElement);

  // updatePinned asks the server to pin the rows or to resume sorting.
  function updatePinned() {
    if (pinned === inUse()) return;
    pinned = !pinned;
    sendQuery();
  }

  // arrangeRows puts the window's rows into the table in order. If keepOrder is set, existing rows stay in place and
  // new rows are appended.
  function arrangeRows(keepOrder) {
    const focused = document.activeElement.closest('#rows tr');
    const keep = new Set(windowKeys);
    const indexes = new Map([...tbody.rows].map((tr, i) => [tr.dataset.key, i]));
    const indexOf = (key) => indexes.get(key) ?? indexes.size;
    const sorted = keepOrder ? [...windowKeys].sort((a, b) => indexOf(a) - indexOf(b)) : windowKeys;
    outOfOrder = sorted.some((key, i) => key !== windowKeys[i]);
    for (const [key, tr] of rows) {
      if (keep.has(key)) continue;
      tr.remove();
      rows.delete(key);
    }
    let at = tbody.firstElementChild;
    for (const key of sorted) {
      const tr = rows.get(key);
      if (tr === at) at = at.nextElementSibling;
      else tbody.insertBefore(tr, at);
    }
    if (focused && focused.isConnected && document.activeElement === document.body) {
      focusTarget(focused).focus({ preventScroll: true }); // moving the row removed its focus
    }
  }

  let lastWindow = null;
  let outOfOrder = false; // the rows are not in the server's order

  // updateCount shows the number of objects, or the empty state.
  function updateCount() {
    if (answeredNumber < searchNumber) {
      byID('count').textContent = 'Searching…';
      return;
    }
    if (!lastWindow) return;
    const { found, total, waits } = lastWindow;
    // The kind links are updated less often than the window, so use their counts to agree with them.
    const countOf = (name, latest) => Number(chips().find((link) => link.dataset.kind === name)?.querySelector('.num').textContent ?? latest);
    const objects = countOf('', total);
    const all = `${objects} ${objects === 1 ? 'object' : 'objects'}`;
    const matches = filter.value.trim() ? Math.min(found, objects) : countOf(kind, found);
    byID('count').textContent = filter.value.trim() || kind ? `${matches} of ${all}` : all;
    byID('empty').hidden = total > 0 || length > 0;
    byID('nomatch').hidden = total === 0 || length > 0;
    byID('waits').hidden = !waits && !outOfOrder;
    table.hidden = length === 0;
  }

  function selectKind(next) {
    kind = next;
    search();
  }

  // updateFilterLinks marks the selected kind, and adds the rest of the current filter to the kind and backend links.
  // It must run again whenever the server replaces the links.
  function updateFilterLinks() {
    for (const link of chips()) {
      link.setAttribute('aria-current', link.dataset.kind === kind);
      link.href = urlWith('kind', link.dataset.kind);
    }
    for (const link of document.querySelectorAll('#clusters a')) link.href = urlWith('cluster', link.dataset.cluster);
  }

  const chips = () => [...byID('kinds').querySelectorAll('a')];

  // urlWith returns the list's current URL with one parameter replaced.
  function urlWith(name, value) {
    const url = new URL(location.href);
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
    url.searchParams.delete('show');
    if (name === 'cluster') url.searchParams.delete('backend'); // a synonym, which would otherwise keep the filter
    return url.pathname + url.search;
  }

  // moveFocusIn moves the focus between the links in an element, and reports whether it moved.
  function moveFocusIn(part, step) {
    const all = part ? [...part.querySelectorAll('a, summary')].filter((link) => link.checkVisibility()) : [];
    const at = all.indexOf(document.activeElement);
    if (at < 0 || !all[at + step]) return false;
    all[at + step].focus();
    return true;
  }

  const moveKind = (step) => moveFocusIn(byID('kinds'), step);
  const moveMenu = (step) => moveFocusIn(document.activeElement.closest('.menu[open]'), step);

  // closeMenus closes all open menus except the one that contains the given element, and reports whether it closed any.
  function closeMenus(except) {
    const open = [...document.querySelectorAll('.menu[open]')].filter((menu) => !menu.contains(except));
    for (const menu of open) {
      if (menu.contains(document.activeElement)) menu.querySelector('summary').focus();
      menu.open = false;
    }
    return open.length > 0;
  }

  function sortBy(column) {
    order = order === column ? `-${column}` : column;
    markSortColumn();
    search();
  }

  // markSortColumn shows which column the rows are sorted by.
  function markSortColumn() {
    for (const link of table.querySelectorAll('a.sort')) {
      const th = link.closest('th');
      const descending = (link.dataset.sort === 'held' || link.dataset.sort === 'queue') !== order.startsWith('-');
      const chosen = link.dataset.sort === order.replace('-', '');
      th.setAttribute('aria-sort', !chosen ? 'none' : descending ? 'descending' : 'ascending');
    }
  }

  // saveToURL stores the filter and the order in the URL, for reloads and bookmarks. Only a change of kind adds an
  // entry to the browser's history.
  function saveToURL() {
    const url = new URL(location.href);
    const set = (name, value) => (value ? url.searchParams.set(name, value) : url.searchParams.delete(name));
    set('q', filter.value.trim());
    set('kind', kind);
    set('sort', order === 'name' ? '' : order);
    set('show', '');
    const kindChanged = url.searchParams.get('kind') !== new URLSearchParams(location.search).get('kind');
    if (url.href !== location.href) history[kindChanged ? 'pushState' : 'replaceState'](null, '', url);
    updateFilterLinks();
    document.dispatchEvent(new Event('filterchange'));
  }

  // restoreFromURL applies the URL's filter and order after the user has navigated back or forward.
  function restoreFromURL() {
    const query = new URLSearchParams(location.search);
    filter.value = query.get('q') || '';
    kind = query.getAll('kind').join(',');
    order = query.get('sort') || 'name';
    markSortColumn();
    search();
  }

  // ---- Parts, which the server renders as a whole

  function applyPart(id, html) {
    const part = byID(id);
    if (!part) return;
    const content = parseHTML(html);
    initTimes(content);
    patchChildren(part, content);
    if (id === 'kinds') {
      updateFilterLinks();
      updateCount();
    }
    if (id === 'attention') updateTitle();
    document.dispatchEvent(new Event('partchange'));
  }

  // ---- The stream

  const READ_TIMEOUT = 12000; // ms; the server sends a message at least every 5 s
  const STALE_AFTER = 5000; // ms without a message before a disconnected page is marked stale
  let socket = null;
  let reconnectTimer = 0;
  let retryDelay = 250;
  let lastMessageAt = Date.now(); // when the page was last known to be up to date
  let connectStartedAt = 0;
  let state = '';
  let epoch = page.epoch; // with revision, identifies the content of the page
  let revision = page.revision;
  let pendingEpoch = ''; // the connection's epoch, which is adopted after its first complete update

  function connect() {
    clearTimeout(reconnectTimer);
    if (socket) return;
    const url = new URL(page.socket, location.href);
    url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:';
    if (tbody) fitWindowToViewport();
    const initialNumber = queryNumber;
    url.search = page.view + (tbody ? `&${new URLSearchParams(currentQuery())}` : epoch ? `&epoch=${epoch}&revision=${revision}` : '');
    const attempt = crypto.getRandomValues(new Uint32Array(4)).join('-');
    url.search += `&attempt=${attempt}`;
    connectStartedAt = Date.now();
    const ws = new WebSocket(url);
    socket = ws;
    ws.onopen = () => { if (queryNumber !== initialNumber) sendQuery(); };
    let received = false;
    ws.onmessage = (event) => { received = true; if (socket === ws) receive(JSON.parse(event.data)); };
    ws.onclose = () => {
      if (!received) explainFailure(attempt);
      if (socket === ws) reconnect();
    };
  }

  let unexplained = 0; // consecutive handshakes that failed although the console was reachable and did not refuse them
  let asking = false;

  // explainFailure asks the console why a handshake failed, because browsers hide the reason.
  async function explainFailure(attempt) {
    if (asking) return;
    asking = true;
    const reason = await diagnose(attempt).catch(() => {
      unexplained = 0;
      return 'The console is unreachable. Check your network connection, and that the console is running.';
    });
    asking = false;
    if (reason && state !== 'live') showRefusal(`Live updates are unavailable. ${reason}`);
  }

  // diagnose returns the reason why a handshake failed, or nothing if the reason is not known yet.
  async function diagnose(attempt) {
    const response = await fetch(`${page.diagnose}?attempt=${attempt}&failures=${unexplained + 1}`,
      { redirect: 'manual', signal: AbortSignal.timeout(READ_TIMEOUT) });
    if (response.ok && response.headers.get('Content-Type')?.startsWith('application/json')) {
      const { reason, refused } = await response.json();
      unexplained = refused ? 0 : unexplained + 1;
      return reason;
    }
    unexplained = 0;
    if (response.headers.has('Lockctl-Error')) return response.text();
    if (response.type === 'opaqueredirect' || [200, 401, 403].includes(response.status)) {
      return 'A proxy in front of the console requires a login or denied the request. Your session may have expired. Reload the page to sign in again.';
    }
    return `A proxy in front of the console responded with status ${response.status}. Check that the console is running, and the proxy's log.`;
  }

  function showRefusal(reason) {
    if (byID('refused').textContent !== reason) byID('refused').textContent = reason; // screen readers announce each write
    byID('refused').hidden = !reason;
  }

  function reconnect() {
    const old = socket;
    socket = null;
    if (old) old.close();
    if (state !== 'stale') setState('reconnecting');
    reconnectTimer = setTimeout(connect, retryDelay * (0.75 + Math.random() / 2));
    retryDelay = Math.min(2 * retryDelay, 5000);
  }

  function receive(m) {
    lastMessageAt = Date.now();
    if (m.now) clockOffset = m.now - lastMessageAt;
    if (m.type === 'hello') {
      pendingEpoch = m.epoch;
      if (m.assets !== page.assets) reloadForNewVersion();
      return;
    }
    if (m.type === 'window') applyWindow(m);
    for (const part of m.parts || []) applyPart(part.id, part.html);
    if (m.more) return;
    epoch = pendingEpoch;
    revision = m.revision;
    retryDelay = 250;
    unexplained = 0;
    showRefusal('');
    setState('live');
  }

  // reloadForNewVersion reloads the page after the console has been upgraded. It does so at most once a minute, to
  // avoid a loop when two versions are behind the same address.
  function reloadForNewVersion() {
    if (Date.now() - Number(sessionStorage.renewed || 0) < 60000) return;
    sessionStorage.renewed = Date.now();
    location.reload();
  }

  // ---- Connection status

  function updateTitle() {
    const problems = byID('attention').querySelector('[data-count]')?.dataset.count;
    document.title = `${state === 'stale' ? '▲ stale · ' : ''}${problems ? `(${problems}) ` : ''}${page.title}`;
  }

  function setState(next) {
    if (next !== state) {
      state = next;
      byID('link').dataset.state = state;
      document.documentElement.dataset.link = state;
      updateTitle();
    }
    const [word, detail] = describeState();
    byID('link').dataset.shown = word;
    if (byID('link-word').textContent !== word) byID('link-word').textContent = word; // screen readers announce each write
    byID('link-since').textContent = detail;
  }

  /**
   * describeState returns the text of the badge. A page is live only if the console is also connected to its backends.
   * @returns {[word: string, detail: string]}
   */
  function describeState() {
    if (state === 'connecting') return [state, ''];
    if (state !== 'live') return [state, `last update ${formatDuration(Date.now() - lastMessageAt)} ago`];
    for (const [alert, word, condition] of [['lost', 'outage', 'unreachable'], ['wait', 'loading', 'connecting']]) {
      const n = document.querySelectorAll(`#alerts .alert-${alert}`).length;
      if (n) return [word, `${n} ${n === 1 ? 'backend' : 'backends'} ${condition}`];
    }
    return [state, ''];
  }

  function tick() {
    if (state !== 'stale') { // ages stop on a stale page, because the holds may have ended
      serverNow = Date.now() + clockOffset;
      updateTimes(document);
    }
    const idle = Date.now() - lastMessageAt;
    if (socket && Math.min(idle, Date.now() - connectStartedAt) > READ_TIMEOUT) reconnect();
    if (state !== 'live') setState(idle > STALE_AFTER ? 'stale' : state);
  }

  // ---- Keyboard and mouse

  const focusTarget = (tr) => tr.querySelector('th a') || tr;

  const HEADER_HEIGHT = 80; // px covered by the page header and the table header
  function isVisible(tr) {
    const box = tr.getBoundingClientRect();
    return box.bottom > HEADER_HEIGHT && box.top < innerHeight;
  }

  // moveRow moves the focus to the next or previous row. If no row has the focus, it starts at a visible one,
  // or else at the nearest one in that direction.
  function moveRow(step) {
    const all = [...document.querySelectorAll('table:not(.plain) tbody:not(.beyond) tr')];
    let at = all.findIndex((tr) => tr.contains(document.activeElement));
    if (at < 0) {
      const box = (tr) => tr.getBoundingClientRect();
      at = (step > 0 ? all.findIndex((tr) => box(tr).bottom > HEADER_HEIGHT) : all.findLastIndex((tr) => box(tr).top < innerHeight)) - step;
    }
    if (!all[at + step]) return false;
    focusTarget(all[at + step]).focus();
    return true;
  }

  const searchField = filter || byID('find');

  const shortcuts = {
    '/': () => searchField && (searchField.focus(), searchField.select()),
    j: () => moveRow(1),
    k: () => moveRow(-1),
    ArrowDown: () => moveMenu(1) || moveRow(1),
    ArrowUp: () => moveMenu(-1) || moveRow(-1),
    ArrowLeft: () => tbody && moveKind(-1),
    ArrowRight: () => tbody && moveKind(1),
    t: () => tbody && (chips().find((link) => link.dataset.kind === kind) || chips()[0]).focus(),
    Escape: () => closeMenus() || filter && clearFilter(),
    u: () => byID('up')?.click(),
  };

  function clearFilter() {
    if (!filter.value && !kind) return;
    filter.value = '';
    kind = '';
    search();
  }

  function onKeyDown(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
    if (event.target === filter) {
      if (event.key === 'Escape') filter.value || kind ? clearFilter() : filter.blur();
      else if (event.key === 'ArrowDown') moveRow(1);
      else return;
    } else if (!shortcuts[event.key] || event.target.matches('input:not([type="checkbox"]), select, textarea')) {
      return;
    } else {
      // Arrow keys scroll as usual unless they moved the focus.
      const handled = shortcuts[event.key]();
      if (event.key.startsWith('Arrow') && !handled) return;
    }
    event.preventDefault();
  }

  // A click anywhere on a row opens it, unless text is being selected.
  function onRowClick(event) {
    const tr = event.target.closest('tr');
    if (tr && event.target.closest('a')) {
      sessionStorage.row = JSON.stringify({ list: currentPath(), key: tr.dataset.key, at: first + tr.sectionRowIndex });
    } else if (tr && !String(getSelection())) {
      focusTarget(tr).click();
    }
  }

  const currentPath = () => location.pathname + location.search;
  let pendingFocusKey = ''; // the key of the row to focus as soon as it is loaded

  // restorePosition scrolls to and focuses the row that the user opened before returning to the list.
  function restorePosition() {
    const row = JSON.parse(sessionStorage.row || '{}');
    delete sessionStorage.row;
    if (row.list !== currentPath()) return;
    pendingFocusKey = row.key;
    if (focusPendingRow()) return;
    pendingFocusKey = row.key; // the row is outside the initial window
    resizeSpacers();
    scrollTo(0, scrollY + tbody.getBoundingClientRect().top + row.at * rowHeight - innerHeight / 2);
  }

  function focusPendingRow() {
    const tr = rows.get(pendingFocusKey);
    if (tr) focusTarget(tr).focus();
    pendingFocusKey = '';
    return Boolean(tr);
  }

  // restoreListLink points the "All objects" link at the list as the user left it.
  function restoreListLink() {
    const up = byID('up');
    const list = sessionStorage.list && new URL(sessionStorage.list, location.href);
    if (up && list && list.pathname === new URL(up.href).pathname) up.href = list.href;
  }

  function startList() {
    history.replaceState(null, '', new URL(byID('filter').action).pathname + location.search + location.hash); // it is also served at /
    for (const tr of tbody.rows) rows.set(tr.dataset.key, tr);
    filter.addEventListener('input', search);
    addEventListener('scroll', scheduleWindowCheck, { passive: true });
    addEventListener('resize', () => {
      rowHeight = 0;
      resizeSpacers();
      scheduleWindowCheck();
    });
    byID('filter').addEventListener('submit', (event) => {
      event.preventDefault();
      moveRow(1);
    });
    byID('kinds').addEventListener('click', (event) => {
      const link = event.target.closest('a');
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      closeMenus();
      selectKind(link.dataset.kind);
    });
    byID('clear').addEventListener('click', (event) => {
      event.preventDefault();
      clearFilter();
      filter.focus();
    });
    table.tHead.addEventListener('click', (event) => {
      const link = event.target.closest('a.sort');
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      sortBy(link.dataset.sort);
    });
    tbody.addEventListener('click', onRowClick);
    tbody.addEventListener('pointerover', (event) => {
      hovered = event.pointerType === 'mouse';
      updatePinned();
    });
    tbody.addEventListener('pointerleave', () => {
      hovered = false;
      updatePinned();
    });
    tbody.addEventListener('focusin', updatePinned);
    tbody.addEventListener('focusout', () => setTimeout(updatePinned, 0)); // after the focus has moved
    addEventListener('popstate', restoreFromURL);
    restorePosition();
  }

  function resume() {
    if (document.hidden) return;
    tick();
    if (!socket) connect();
  }

  // clearActionResult removes the outcome of an action from the URL, so that a reload does not confirm it again.
  function clearActionResult() {
    const url = new URL(location.href);
    for (const name of ['done', 'count', 'left', 'passed']) url.searchParams.delete(name);
    if (url.href !== location.href) history.replaceState(null, '', url);
  }

  if (tbody) startList();
  else restoreListLink(), clearActionResult();
  byID('keys').hidden = !document.querySelector('#object, table:not(.plain)');
  setState('connecting');
  document.addEventListener('keydown', onKeyDown);
  document.addEventListener('click', (event) => closeMenus(event.target));
  document.addEventListener('visibilitychange', resume);
  addEventListener('online', resume);
  addEventListener('pageshow', (event) => { if (event.persisted) resume(); });
  addEventListener('pagehide', () => {
    if (socket) reconnect();
    clearTimeout(reconnectTimer);
    if (tbody) sessionStorage.list = currentPath();
  });
  setInterval(tick, 1000);
  connect();
})();
