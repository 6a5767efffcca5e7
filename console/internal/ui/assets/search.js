// Adds the hosts and past names that match the list's filter, which the live rows don't cover. It depends on markup.js.
'use strict';

(() => {
  const DELAY = 250; // ms after the last keystroke
  const hosts = document.getElementById('found-hosts');
  const names = document.getElementById('found-names');
  let timer = 0;
  let request = null;

  function schedule() {
    clearTimeout(timer);
    request?.abort();
    if (new URLSearchParams(location.search).get('q')) timer = setTimeout(search, DELAY);
    else for (const part of [hosts, names]) part.replaceChildren();
  }

  async function search() {
    request = new AbortController();
    const { signal } = request;
    try {
      const response = await fetch(names.dataset.search + location.search, { signal, redirect: 'error' });
      if (!response.ok) throw new Error(`status ${response.status}`);
      const page = parseHTML(await response.text());
      initTimes(page);
      for (const part of [hosts, names]) patchChildren(part, page.getElementById(part.id));
    } catch (error) {
      if (signal.aborted) return;
      hosts.replaceChildren();
      names.textContent = `Cannot search the history: ${error.message}.`;
    }
  }

  document.addEventListener('filterchange', schedule);
  schedule();
})();
