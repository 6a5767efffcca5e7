// Zooms a timeline by dragging, and converts its tooltips to the user's time zone. It depends on markup.js.
'use strict';

(() => {
  const MIN_DRAG = 6; // pixels; a shorter movement is a click
  const MIN_PERIOD = 1000; // ms, as on the server

  const tracks = document.querySelector('.tracks');
  const permalink = document.querySelector('.timeline .itself').href;
  const [since, until] = ['since', 'until'].map((name) => Date.parse(new URL(permalink).searchParams.get(name)));
  const range = Object.assign(document.createElement('div'), { className: 'zoom-range', hidden: true });
  tracks.append(range);

  /** @type {number | null} The position at which the pointer was pressed. */
  let origin = null;
  let dragged = false;

  /** @returns {DOMRect} */
  const axis = () => tracks.querySelector('.axis svg').getBoundingClientRect();

  /** @type {(event: MouseEvent) => number} Returns the pointer's position on the axis, from 0 to 1. */
  const positionOf = (event) => Math.min(Math.max((event.clientX - axis().left) / axis().width, 0), 1);

  /** @type {(href: string, a: number, b: number) => string} Returns a URL for the period between two positions. */
  function zoomed(href, a, b) {
    const url = new URL(href, location.href);
    const from = Math.round(since + Math.min(a, b) * (until - since));
    const to = from + Math.max(Math.round(Math.abs(b - a) * (until - since)), MIN_PERIOD);
    url.searchParams.set('since', new Date(from).toISOString());
    url.searchParams.set('until', new Date(to).toISOString());
    const at = Date.parse(url.searchParams.get('at'));
    if (at < from || at > to) url.searchParams.delete('at');
    return url.href;
  }

  /** @returns {void} */
  function cancel() {
    origin = null;
    range.hidden = true;
  }

  tracks.addEventListener('pointerdown', (event) => {
    dragged = false;
    if (event.button === 0 && event.target.closest('.track > svg')) origin = positionOf(event);
  });
  addEventListener('pointermove', (event) => {
    if (origin === null) return;
    const [{ left, width }, position] = [axis(), positionOf(event)];
    range.hidden = Math.abs(position - origin) * width < MIN_DRAG;
    dragged ||= !range.hidden;
    range.style.left = `${left - tracks.getBoundingClientRect().left + Math.min(origin, position) * width}px`;
    range.style.width = `${Math.abs(position - origin) * width}px`;
  });
  addEventListener('pointerup', (event) => {
    if (!range.hidden) location.assign(zoomed(permalink, origin, positionOf(event)));
    cancel();
  });
  addEventListener('pointercancel', cancel);
  addEventListener('keydown', (event) => event.key === 'Escape' && cancel());
  tracks.addEventListener('dragstart', (event) => origin !== null && event.preventDefault());

  tracks.addEventListener('click', (event) => {
    const usage = event.target.closest('.usage');
    if (dragged && event.target.closest('.track > svg')) {
      event.preventDefault();
    } else if (usage && !event.ctrlKey && !event.metaKey && !event.shiftKey) { // opens the column's step
      event.preventDefault();
      const steps = usage.viewBox.baseVal.width;
      const step = Math.min(Math.floor(positionOf(event) * steps), steps - 1);
      location.assign(zoomed(usage.parentNode.getAttribute('href') || permalink, step / steps, (step + 1) / steps));
    }
  });

  tracks.addEventListener('pointerover', (event) => {
    const title = event.target.closest('.drawing a')?.querySelector('title');
    if (!title) return;
    title.textContent = title.textContent.replace(/^(\w+ )?(\d{4}-\d\d-\d\d) ([\d:]{8}) UTC/,
      (_, qualifier = '', day, time) => qualifier + momentFormats.full(new Date(`${day}T${time}Z`)));
  });
})();
