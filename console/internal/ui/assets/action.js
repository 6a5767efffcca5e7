// Keeps the equivalent command on an action's form up to date. The server builds the command, so that it is quoted in
// one place. The form is posted, because a URL would leave reasons and values in logs.
'use strict';

(() => {
  const command = document.getElementById('command');
  const outdated = document.getElementById('command-outdated');
  const form = command.closest('form');
  const DELAY = 100; // ms after the last keystroke
  let timer = 0;
  let request = null;

  const fields = () => {
    const body = new URLSearchParams(new FormData(form));
    body.set('preview', 'command');
    return body;
  };

  async function update() {
    request?.abort();
    request = new AbortController();
    const { signal } = request;
    try {
      const response = await fetch(form.getAttribute('action'), { method: 'POST', body: fields(), signal });
      if (!response.ok) throw new Error(response.statusText);
      command.textContent = (await response.json()).command;
      outdated.hidden = true;
    } catch {
      if (!signal.aborted) outdated.hidden = false;
    }
  }

  form.addEventListener('input', () => {
    clearTimeout(timer);
    timer = setTimeout(update, DELAY);
  });
  addEventListener('pageshow', () => setTimeout(update)); // the browser may restore what was typed before
})();
