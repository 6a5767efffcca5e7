// Adds "Select all" and previews of values to the item table on a queue's page.
//
// Live updates come from the model, so they contain neither. This script puts its text into shadow roots, which an
// update leaves alone, and restores it in any row that an update replaces.
'use strict';

(() => {
  const root = document.getElementById('items');
  const previewURL = document.currentScript.dataset.previews; // "" if the user may not see values, or if the rows have them

  // setText also sets a tooltip, because the text may be truncated.
  function setText(element, text) {
    if (!element.shadowRoot) element.attachShadow({ mode: 'open' }).append(document.createElement('span'));
    const span = element.shadowRoot.firstChild;
    if (span.title !== text) span.textContent = span.title = text;
  }

  // ---- Selection. A row that appears later is never selected, because the user has not seen it.

  const checkboxes = () => [...root.querySelectorAll('input[name="item"]')];
  let picked = false; // the user has selected items, even if an update has removed their rows since

  function updateSelection() {
    const control = root.querySelector('.select-all input');
    if (!control) return;
    const all = checkboxes();
    const selected = all.filter((box) => box.checked).length;
    picked ||= selected > 0;
    control.checked = selected > 0 && selected === all.length;
    control.indeterminate = selected > 0 && selected < all.length;
    setText(root.querySelector('.selected'), selected ? `${selected} selected` : '');
  }

  root.addEventListener('change', ({ target }) => {
    if (target.matches('.select-all input')) {
      for (const box of checkboxes()) box.checked = target.checked;
    }
    picked = false;
    updateSelection();
  });

  // A lost selection must not turn into a group of dead letters; see action.CheckedOnly.
  addEventListener('formdata', ({ target, formData }) => {
    if (picked && target.id === 'picked') formData.set('checked', '1');
  }, true);

  // ---- Previews, which are requested for the rows in the viewport

  const BATCH = 25; // items per request; see maxPreviews
  const MAX_QUERY = 3000; // characters of IDs per request, because proxies limit the length of a URL
  const PAUSE = 500; // ms between requests
  const RETRY = 10000; // ms after a failed request
  let previews = new Map(); // by versionOf
  let timer = 0; // nonzero from when a request is scheduled until the pause after it has ended

  const cells = () => [...root.querySelectorAll('[data-item]')];
  const versionOf = (cell) => `${cell.dataset.put} ${cell.dataset.item}`; // a producer can replace an item's value

  function isVisible(cell) {
    const box = cell.closest('tr').getBoundingClientRect();
    return box.bottom > 0 && box.top < innerHeight;
  }

  // showPreviews fills in the known previews, and forgets those of items that are no longer listed.
  function showPreviews() {
    const listed = new Map();
    for (const cell of cells()) {
      const text = previews.get(versionOf(cell));
      if (text === undefined) continue;
      listed.set(versionOf(cell), text);
      setText(cell, text);
    }
    previews = listed;
  }

  function scheduleRequest(delay = 0) {
    timer ||= setTimeout(requestPreviews, delay);
  }

  async function requestPreviews() {
    const batch = [];
    let query = '';
    for (const cell of document.hidden ? [] : cells()) {
      if (batch.length === BATCH || query.length > MAX_QUERY) break;
      if (previews.has(versionOf(cell)) || !isVisible(cell)) continue;
      batch.push({ cell, id: cell.dataset.item, version: versionOf(cell) });
      query += `&id=${encodeURIComponent(cell.dataset.item)}`;
    }
    const found = batch.length ? await fetchPreviews(query) : new Map();
    for (const { cell, id, version } of batch) {
      if (found.has(id)) previews.set(version, found.get(id));
      else setText(cell, 'unavailable');
    }
    showPreviews();
    timer = 0;
    if (batch.length) scheduleRequest(found.size ? PAUSE : RETRY);
  }

  // fetchPreviews returns the previews that the console could read, by item ID.
  async function fetchPreviews(query) {
    try {
      const response = await fetch(previewURL + query, { signal: AbortSignal.timeout(RETRY) });
      return new Map((await response.json()).items.map(({ id, preview }) => [id, preview]));
    } catch {
      return new Map(); // the page reports an unreachable console or backend itself
    }
  }

  function update() {
    updateSelection();
    if (!previewURL) return;
    showPreviews();
    scheduleRequest();
  }

  // A search of a large queue takes seconds.
  const search = document.querySelector('.item-tools button');
  search.form.addEventListener('submit', () => { search.textContent = 'Searching…'; });
  addEventListener('pagehide', () => { search.textContent = 'Search'; });

  root.classList.add('selectable');
  if (previewURL) root.classList.add('previews');
  new MutationObserver(update).observe(root, { childList: true, subtree: true, attributeFilter: ['data-put'] });
  addEventListener('pageshow', update); // the browser has restored the checkboxes by then
  if (previewURL) {
    for (const type of ['scroll', 'resize', 'visibilitychange']) addEventListener(type, () => scheduleRequest(), { passive: true });
  }
  update();
})();
