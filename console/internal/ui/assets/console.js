// The script of the console's pages. The server has rendered the page completely; this
// follows the stream of changes, makes the page as the server rendered it, counts
// ages, asks for the rows that are to be seen, and says when the picture is not live.
'use strict';

(() => {
  const page = document.body.dataset;
  const byID = (id) => document.getElementById(id);
  const table = byID('list');
  const tbody = byID('rows'); // null on an object's page
  const filter = byID('q');

  // ---- The list: the server filters and sorts it, and sends the rows of a window

  const rows = new Map(); // key → row of the window
  let listed = []; // the keys of the window, in the server's order
  const SPARE = 40; // rows of the window before those on the screen, and behind them
  let order = table ? table.dataset.sort : 'name';
  let kind = table ? table.dataset.kind : ''; // wanted; "lock" are all locks
  let first = 0; // the place in the list of the first row of the window
  let length = table ? Number(table.dataset.found) : 0; // of the list
  let wanted = { first: 0, count: 0 }; // the window that was asked for
  let still = false; // no row is to move, as was asked for
  let number = 0; // of the latest question
  let sought = 0; // of the latest one with another filter or order
  let answered = 0;

  const question = () => ({ number, q: filter.value.slice(0, 1000), kind, cluster: table.dataset.cluster, sort: order, ...wanted, still });

  // ask has the server send another window, or the same otherwise.
  function ask() {
    number++;
    if (socket && socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify(question()));
  }

  // seek shows another list from its beginning. Until there is an answer nobody knows what it has.
  function seek() {
    const top = table.getBoundingClientRect().top;
    if (top < 0) scrollBy(0, top - table.tHead.offsetHeight);
    wanted = { first: 0, count: Math.ceil(innerHeight / (height || ROW)) }; // what is on the screen comes first
    ask();
    clearTimeout(spare); // to lay them out takes the browser longer than to type the next letter
    spare = 0;
    sought = number;
    setTimeout(report, 150);
    remember();
  }

  const ROW = 34; // px, of a row that was not measured yet
  let height = 0; // of a row; all are of the same, or nearly

  // onScreen is which rows of the list are to be seen.
  function onScreen() {
    const box = tbody.getBoundingClientRect();
    if (!height && box.height) height = box.height / tbody.rows.length;
    const at = (y) => Math.min(Math.max(Math.floor((y - box.top) / (height || ROW)) + first, 0), length);
    return { from: at(0), to: at(innerHeight) + 1 };
  }

  let due = false;
  let spare = 0; // the timer that has the page ask for rows beyond the screen, which can wait

  // soon is scrolled, when the page is painted next.
  function soon() {
    if (!due) requestAnimationFrame(() => { due = false; scrolled(); });
    due = true;
  }

  // scrolled asks for other rows before the ones there are have been passed.
  function scrolled() {
    const { from, to } = onScreen();
    const end = wanted.first + wanted.count;
    if (from >= Math.min(wanted.first + SPARE / 2, wanted.first && length) && (to + SPARE / 2 <= end || end >= length)) return;
    reach();
    ask();
  }

  function reach() {
    const { from, to } = onScreen();
    wanted = { first: Math.max(from - SPARE, 0), count: to - from + 2 * SPARE };
  }

  const INDEX = 'aria-rowindex'; // which the server leaves to the page

  // takeWindow shows what the server says of the window.
  function takeWindow(m) {
    const changed = state === 'live' && m.number === answered; // so what is new in it has just happened
    const found = answered < sought && m.number >= sought;
    const inPlace = !m.keys && !moved && m.first === first; // no row comes, goes or moves
    // To measure after a change has the browser lay out the page at once, so that comes first.
    const anchor = !inPlace && !found && table.getBoundingClientRect().top < 0 && [...tbody.rows].find(isSeen);
    const top = anchor && anchor.getBoundingClientRect().top;
    for (const row of m.rows || []) putRow(row.key, row.html, changed);
    const used = inUse() && !found && m.first === first;
    ({ first, length } = m);
    answered = m.number;
    if (m.keys) listed = m.keys;
    if (!inPlace) {
      arrange(used);
      [...tbody.rows].forEach((tr, i) => tr.setAttribute(INDEX, first + i + 2));
    }
    table.setAttribute('aria-rowcount', length + 1);
    leaveRoom();
    if (anchor && anchor.isConnected) scrollBy(0, anchor.getBoundingClientRect().top - top);
    latest = m;
    report();
    if (left) focusLeft();
    if (m.number === number) wanted.first = first; // it moves along with its rows
    spare ||= setTimeout(() => { spare = 0; scrolled(); }, 300);
  }

  // leaveRoom has the page as long as if it had all rows.
  function leaveRoom() {
    const rest = { above: first, below: length - first - tbody.rows.length };
    if (!height) onScreen(); // which measures the rows
    for (const [id, n] of Object.entries(rest)) {
      byID(id).hidden = n <= 0;
      byID(id).rows[0].cells[0].style.height = `${n * height}px`;
    }
  }

  function putRow(key, html, fresh) {
    const tr = parse(html).firstElementChild;
    const old = rows.get(key);
    settle(tr);
    if (!old) {
      if (fresh) light(tr, 'fresh');
      rows.set(key, tr);
      return;
    }
    if (old.hasAttribute(INDEX)) tr.setAttribute(INDEX, old.getAttribute(INDEX));
    const was = { ...old.dataset };
    patch(old, tr);
    const now = old.dataset;
    if (!fresh || old.classList.contains('gone')) return;
    if (was.turn !== now.turn) light(old, 'fresh');
    else if (was.depth !== now.depth) light(old, 'changed');
    else if (was.holder !== now.holder) light(old, 'altered');
  }

  const lit = new WeakMap(); // row → the timer that ends its light

  // light points to what is new in a row, for a moment. To fade would have the table painted in each frame.
  function light(tr, what) {
    clearTimeout(lit.get(tr));
    tr.classList.add(what);
    lit.set(tr, setTimeout(() => tr.classList.remove('fresh', 'changed', 'altered'), 1500));
  }

  let pointed = false; // the mouse is on the rows

  // inUse reports whether somebody is about to choose a row, so that none may move.
  const inUse = () => pointed || tbody.contains(document.activeElement);

  // use has the server keep the rows in the window, or sort them again. What stands above them keeps its height.
  function use() {
    if (still === inUse()) return;
    still = !still;
    const needs = byID('needs');
    needs.style.height = still ? `${needs.offsetHeight}px` : '';
    needs.classList.toggle('still', still);
    ask();
  }

  // arrange has the document show the rows of the window, in their order. Those in use stay where they are, and new
  // ones come behind them.
  function arrange(used) {
    const focused = document.activeElement.closest('#rows tr');
    const keep = new Set(listed);
    const places = new Map([...tbody.rows].map((tr, i) => [tr.dataset.key, i]));
    const place = (key) => places.get(key) ?? places.size;
    const sorted = used ? [...listed].sort((a, b) => place(a) - place(b)) : listed;
    moved = sorted.some((key, i) => key !== listed[i]);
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
      target(focused).focus({ preventScroll: true }); // it was lost when the row moved
    }
  }

  let latest = null; // the latest message of the window
  let moved = false; // the rows are in another order than the server's

  // report says how many rows there are, and what to do when there is none.
  function report() {
    if (answered < sought) {
      byID('count').textContent = 'Searching…';
      return;
    }
    if (!latest) return;
    const { found, total, waits } = latest;
    const all = `${total} ${total === 1 ? 'object' : 'objects'}`;
    byID('count').textContent = filter.value.trim() || kind ? `${found} of ${all}` : all;
    byID('empty').hidden = total > 0 || length > 0;
    byID('nomatch').hidden = total === 0 || length > 0;
    byID('waits').hidden = !waits && !moved;
    table.hidden = length === 0;
  }

  // choose shows one kind, or all.
  function choose(next) {
    kind = next;
    seek();
  }

  // markKind shows which of the links is chosen, after the server has sent new ones too. They keep what else the list is
  // filtered by, as those of the clusters do.
  function markKind() {
    for (const link of chips()) {
      link.setAttribute('aria-current', link.dataset.kind === kind);
      link.href = address('kind', link.dataset.kind);
    }
    for (const link of document.querySelectorAll('#clusters a')) link.href = address('cluster', link.dataset.cluster);
  }

  const chips = () => [...byID('kinds').querySelectorAll('a')];

  // address is that of the list as it is, but for one parameter.
  function address(name, value) {
    const url = new URL(location.href);
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
    url.searchParams.delete('show');
    return url.pathname + url.search;
  }

  // moveIn goes along the links in a part of the page, when one of them has the focus.
  function moveIn(part, step) {
    const all = part ? [...part.querySelectorAll('a, summary')].filter((link) => link.checkVisibility()) : [];
    const at = all.indexOf(document.activeElement);
    if (at < 0 || !all[at + step]) return false;
    all[at + step].focus();
    return true;
  }

  const moveKind = (step) => moveIn(byID('kinds'), step);
  const moveMenu = (step) => moveIn(document.activeElement.closest('.menu[open]'), step);

  // fold closes the menus that are open, but for the one that has an element, and returns whether there were any.
  function fold(but) {
    const open = [...document.querySelectorAll('.menu[open]')].filter((menu) => !menu.contains(but));
    for (const menu of open) {
      if (menu.contains(document.activeElement)) menu.querySelector('summary').focus();
      menu.open = false;
    }
    return open.length > 0;
  }

  function sortBy(column) {
    order = order === column ? `-${column}` : column;
    markOrder();
    seek();
  }

  // markOrder shows which column the rows are sorted by.
  function markOrder() {
    for (const link of table.querySelectorAll('a.sort')) {
      const th = link.closest('th');
      const falling = (link.dataset.sort === 'held' || link.dataset.sort === 'queue') !== order.startsWith('-');
      const chosen = link.dataset.sort === order.replace('-', '');
      th.setAttribute('aria-sort', !chosen ? 'none' : falling ? 'descending' : 'ascending');
    }
  }

  // remember keeps filter and order in the address, for reloads and bookmarks. Another kind
  // is a page of its own, which one can go back from.
  function remember() {
    const url = new URL(location.href);
    const set = (name, value) => (value ? url.searchParams.set(name, value) : url.searchParams.delete(name));
    set('q', filter.value.trim());
    set('kind', kind);
    set('sort', order === 'name' ? '' : order);
    set('show', '');
    const other = url.searchParams.get('kind') !== new URLSearchParams(location.search).get('kind');
    if (url.href !== location.href) history[other ? 'pushState' : 'replaceState'](null, '', url);
    markKind();
  }

  // revisit shows what the address says, after going back or forth.
  function revisit() {
    const query = new URLSearchParams(location.search);
    filter.value = query.get('q') || '';
    kind = query.get('kind') || '';
    order = query.get('sort') || 'name';
    markOrder();
    seek();
  }

  // ---- Parts that are rendered as a whole

  function putPart(id, html) {
    const part = byID(id);
    if (!part) return;
    const content = parse(html);
    settle(content);
    patchChildren(part, content);
    if (id === 'kinds') markKind();
  }

  // ---- The stream

  const SILENCE = 12000; // ms; the server says something every 5 s
  const STALE = 5000; // ms without a connection
  let socket = null;
  let timer = 0;
  let retry = 250;
  let heard = Date.now(); // when the picture was last known to be right
  let began = 0; // when the connection was begun
  let state = '';
  let epoch = page.epoch; // of the picture, with its revision
  let revision = page.revision;
  let coming = ''; // the epoch of the connection

  function connect() {
    clearTimeout(timer);
    if (socket) return;
    const url = new URL(page.socket, location.href);
    url.protocol = url.protocol === 'https:' ? 'wss:' : 'ws:';
    if (tbody) reach();
    const asked = number;
    url.search = page.view + (tbody ? `&${new URLSearchParams(question())}` : epoch ? `&epoch=${epoch}&revision=${revision}` : '');
    began = Date.now();
    const mine = new WebSocket(url);
    socket = mine;
    mine.onopen = () => { if (number !== asked) ask(); };
    let spoken = false;
    mine.onmessage = (event) => { spoken = true; if (socket === mine) receive(JSON.parse(event.data)); };
    mine.onclose = () => {
      if (!spoken) explain(url);
      if (socket === mine) lost();
    };
  }

  // explain says why a connection was refused: the server tells it in an ordinary answer, and browsers don't.
  async function explain(url) {
    url.protocol = location.protocol;
    const answer = await fetch(url, { redirect: 'manual' }).catch(() => null); // nobody answers: others say that
    let why = '';
    if (answer && answer.type === 'opaqueredirect') why = 'Your session may have expired. Reload the page to sign in again.';
    else if (answer && [401, 403, 421].includes(answer.status)) why = await answer.text();
    refused(why);
  }

  function refused(why) {
    byID('refused').textContent = why;
    byID('refused').hidden = !why;
  }

  function lost() {
    const old = socket;
    socket = null;
    if (old) old.close();
    if (state !== 'stale') show('reconnecting');
    timer = setTimeout(connect, retry * (0.75 + Math.random() / 2));
    retry = Math.min(2 * retry, 5000);
  }

  function receive(m) {
    heard = Date.now();
    if (m.now) offset = m.now - heard;
    if (m.type === 'hello') {
      coming = m.epoch;
      if (m.assets !== page.assets) renew();
      return;
    }
    if (m.type === 'window') takeWindow(m);
    for (const part of m.parts || []) putPart(part.id, part.html);
    if (m.more) return;
    epoch = coming;
    revision = m.revision;
    retry = 250;
    refused('');
    show('live');
  }

  // renew loads the page anew when the console is of another version by now, but
  // not again and again, should there be two versions behind one address.
  function renew() {
    if (Date.now() - Number(sessionStorage.renewed || 0) < 60000) return;
    sessionStorage.renewed = Date.now();
    location.reload();
  }

  // ---- How live the picture is

  const title = document.title;

  function show(next) {
    if (next !== state) {
      state = next;
      byID('link').dataset.state = state;
      byID('link-word').textContent = state;
      document.documentElement.dataset.link = state;
      document.title = state === 'stale' ? `▲ stale · ${title}` : title;
    }
    const quiet = state === 'live' || state === 'connecting';
    byID('link-since').textContent = quiet ? '' : `last update ${age(Date.now() - heard)} ago`;
  }

  function tick() {
    if (state !== 'stale') { // or else nobody knows whether the holds go on
      present = Date.now() + offset;
      count(document);
    }
    const silent = Date.now() - heard;
    if (socket && Math.min(silent, Date.now() - began) > SILENCE) lost();
    if (state !== 'live') show(silent > STALE ? 'stale' : state);
  }

  // ---- Keyboard and mouse

  const target = (tr) => tr.querySelector('th a') || tr;

  const HEAD = 80; // px that the page's head and the table's cover
  function isSeen(tr) {
    const box = tr.getBoundingClientRect();
    return box.bottom > HEAD && box.top < innerHeight;
  }

  // move goes along the rows, from the first or the last one on the screen.
  function move(step) {
    const all = [...document.querySelectorAll('tbody:not(.beyond) tr')];
    let at = all.findIndex((tr) => tr.contains(document.activeElement));
    if (at < 0) {
      at = (step > 0 ? all.findIndex(isSeen) : all.findLastIndex(isSeen)) - step;
    }
    if (!all[at + step]) return false;
    target(all[at + step]).focus();
    return true;
  }

  const keys = {
    '/': () => filter && (filter.focus(), filter.select()),
    j: () => move(1),
    k: () => move(-1),
    ArrowDown: () => moveMenu(1) || move(1),
    ArrowUp: () => moveMenu(-1) || move(-1),
    ArrowLeft: () => tbody && moveKind(-1),
    ArrowRight: () => tbody && moveKind(1),
    t: () => tbody && (chips().find((link) => link.dataset.kind === kind) || chips()[0]).focus(),
    Escape: () => fold() || filter && clear(),
    u: () => !tbody && byID('up').click(),
  };

  // clear shows everything again.
  function clear() {
    if (!filter.value && !kind) return;
    filter.value = '';
    kind = '';
    seek();
  }

  function pressed(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
    if (event.target === filter) {
      if (event.key === 'Escape') filter.value || kind ? clear() : filter.blur();
      else if (event.key === 'ArrowDown') move(1);
      else return;
    } else if (!keys[event.key]) {
      return;
    } else {
      // Arrows scroll, unless there is a row to go to.
      const used = keys[event.key]();
      if (event.key.startsWith('Arrow') && !used) return;
    }
    event.preventDefault();
  }

  // A click anywhere on a row opens it, unless text is being selected.
  function clicked(event) {
    const tr = event.target.closest('tr');
    if (tr && event.target.closest('a')) {
      sessionStorage.row = JSON.stringify({ list: here(), key: tr.dataset.key, at: first + tr.sectionRowIndex });
    } else if (tr && !String(getSelection())) {
      target(tr).click();
    }
  }

  const here = () => location.pathname + location.search;
  let left = ''; // the key of the row from which somebody had left the list, until it is there

  // comeBack has the list show the row from which somebody had left it.
  function comeBack() {
    const row = JSON.parse(sessionStorage.row || '{}');
    delete sessionStorage.row;
    if (row.list !== here()) return;
    left = row.key;
    if (focusLeft()) return;
    left = row.key; // which is further down
    leaveRoom();
    scrollTo(0, scrollY + tbody.getBoundingClientRect().top + row.at * height - innerHeight / 2);
  }

  function focusLeft() {
    const tr = rows.get(left);
    if (tr) target(tr).focus();
    left = '';
    return Boolean(tr);
  }

  // leadBack has an object's page lead to the list as it was when it was left.
  function leadBack() {
    const up = byID('up');
    const list = sessionStorage.list && new URL(sessionStorage.list, location.href);
    if (up && list && list.pathname === new URL(up.href).pathname) up.href = list.href;
  }

  function startList() {
    for (const tr of tbody.rows) rows.set(tr.dataset.key, tr);
    filter.addEventListener('input', seek);
    addEventListener('scroll', soon, { passive: true });
    addEventListener('resize', () => {
      height = 0;
      leaveRoom();
      soon();
    });
    byID('filter').addEventListener('submit', (event) => {
      event.preventDefault();
      move(1);
    });
    byID('kinds').addEventListener('click', (event) => {
      const link = event.target.closest('a');
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      fold();
      choose(link.dataset.kind);
    });
    byID('clear').addEventListener('click', (event) => {
      event.preventDefault();
      clear();
      filter.focus();
    });
    table.tHead.addEventListener('click', (event) => {
      const link = event.target.closest('a.sort');
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      sortBy(link.dataset.sort);
    });
    tbody.addEventListener('click', clicked);
    tbody.addEventListener('pointerover', (event) => {
      pointed = event.pointerType === 'mouse';
      use();
    });
    tbody.addEventListener('pointerleave', () => {
      pointed = false;
      use();
    });
    tbody.addEventListener('focusin', use);
    tbody.addEventListener('focusout', () => setTimeout(use, 0)); // when the focus has moved
    addEventListener('popstate', revisit);
    comeBack();
  }

  function resume() {
    if (document.hidden) return;
    tick();
    if (!socket) connect();
  }

  // forget takes out of the address what was just done, which a reload would say again.
  function forget() {
    const url = new URL(location.href);
    for (const name of ['done', 'count', 'left', 'passed']) url.searchParams.delete(name);
    if (url.href !== location.href) history.replaceState(null, '', url);
  }

  if (tbody) startList();
  else leadBack(), forget();
  settle(document);
  byID('keys').hidden = false;
  show('connecting');
  document.addEventListener('keydown', pressed);
  document.addEventListener('click', (event) => fold(event.target));
  document.addEventListener('visibilitychange', resume);
  addEventListener('online', resume);
  addEventListener('pageshow', (event) => { if (event.persisted) resume(); });
  addEventListener('pagehide', () => {
    if (socket) lost();
    clearTimeout(timer);
    if (tbody) sessionStorage.list = here();
  });
  setInterval(tick, 1000);
  connect();
})();
