// Helpers that patch the DOM with markup from the server and keep times up to date.
'use strict';

// ---- Markup. The server has already escaped all untrusted text.

const policy = window.trustedTypes
  ? window.trustedTypes.createPolicy('console', { createHTML: (html) => html })
  : { createHTML: (html) => html };

function parseHTML(html) {
  const template = document.createElement('template');
  template.innerHTML = policy.createHTML(html);
  return template.content;
}

// patch updates a node in place to match another. It leaves unchanged nodes alone, so that a click in progress, a text
// selection and an open <details> element all survive an update.
function patch(old, updated) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== updated.data) old.data = updated.data;
    return;
  }
  for (const { name } of [...old.attributes]) if (!updated.hasAttribute(name) && name !== 'open') old.removeAttribute(name);
  for (const { name, value } of updated.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  patchChildren(old, updated);
}

// patchChildren patches the children of a node. It matches rows and links by their data-key attribute, so that they
// keep their identity when siblings are added or removed.
function patchChildren(parent, updated) {
  const keyOf = (node) => node.dataset && node.dataset.key;
  const idOf = (node) => keyOf(node) || node.nodeName;
  const keyed = new Map([...parent.childNodes].filter(keyOf).map((node) => [keyOf(node), node]));
  const wanted = new Set([...updated.childNodes].map(idOf));
  let cursor = parent.firstChild;
  const drop = () => {
    const next = cursor.nextSibling;
    cursor.remove();
    cursor = next;
  };
  for (const node of [...updated.childNodes]) {
    const key = keyOf(node);
    while (cursor && (!wanted.has(idOf(cursor)) || key && cursor.nodeType === Node.TEXT_NODE)) drop();
    if (keyed.has(key) && keyed.get(key) !== cursor) cursor = parent.insertBefore(keyed.get(key), cursor);
    if (cursor && idOf(cursor) === idOf(node)) {
      patch(cursor, node);
      cursor = cursor.nextSibling;
    } else {
      parent.insertBefore(node, cursor);
    }
  }
  while (cursor) drop();
}

// ---- Times, according to the server's clock

let clockOffset = Number(document.body.dataset.now) - Date.now();
let serverNow = Date.now() + clockOffset; // advanced once per tick, so that all ages change together
const pad2 = (n) => String(n).padStart(2, '0');

function formatDuration(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${pad2(s % 60)}s`;
  if (s < 86400) return `${Math.floor(s / 3600)}h ${pad2(Math.floor(s / 60) % 60)}m`;
  return `${Math.floor(s / 86400)}d ${pad2(Math.floor(s / 3600) % 24)}h`;
}

// formatCountdown formats the time that remains. Only elements with data-soon, such as a job's tick, can be overdue.
function formatCountdown(time, ms) {
  if (time.dataset.soon === undefined) return formatDuration(ms);
  return ms <= -1000 ? `overdue by ${formatDuration(-ms)}` : time.dataset.soon + formatDuration(ms);
}

const MAX_SKEW = 3000; // ms of clock skew that are not reported

// formatAge formats the time since an event. A negative age means that the writer's clock is ahead.
const formatAge = (ms) => (ms < -MAX_SKEW ? `clock +${formatDuration(-ms).replace(/ \d+.$/, '')}` : formatDuration(ms));

// nowFor returns the current time for an element. Time is frozen for the objects of an unreachable backend.
function nowFor(element) {
  const frozen = element.closest('[data-asof]');
  return frozen ? Number(frozen.dataset.asof) : serverNow;
}

function updateTimes(root) {
  const setText = (time, text) => {
    if (time.firstChild.data !== text) time.firstChild.data = text;
  };
  for (const time of root.querySelectorAll('time[data-ms]')) setText(time, formatAge(nowFor(time) - Number(time.dataset.ms)));
  for (const time of root.querySelectorAll('time[data-until]')) setText(time, formatCountdown(time, Number(time.dataset.until) - nowFor(time)));
}

const momentFormats = {
  time: (t) => `${pad2(t.getHours())}:${pad2(t.getMinutes())}`,
  second: (t) => `${momentFormats.time(t)}:${pad2(t.getSeconds())}`,
  day: (t) => t.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' }),
  full: (t) => `${t.getFullYear()}-${pad2(t.getMonth() + 1)}-${pad2(t.getDate())} ${momentFormats.second(t)}`,
};
const zoneName = Intl.DateTimeFormat().resolvedOptions().timeZone || 'your time zone';

/**
 * alignTicks moves the ticks of a chart's time axis to round times in the user's time zone. See chart_axes.go.
 * @param {SVGElement} plot
 */
function alignTicks(plot) {
  const [start, span, step] = [plot.dataset.start, plot.dataset.span, plot.dataset.tickStep].map(Number);
  const zoneOffset = (ms) => new Date(ms).getTimezoneOffset() * 60000;
  const first = Math.ceil((start - zoneOffset(start)) / step) * step + zoneOffset(start);
  plot.querySelectorAll('.x-tick').forEach((tick, i) => {
    let at = first + i * step;
    if (step > 3600000) at += zoneOffset(at) - zoneOffset(start); // daylight saving time may have started or ended
    const date = new Date(at);
    tick.setAttribute('x', `${100 * (at - start) / span}%`);
    tick.classList.toggle('beyond', at < start || at > start + span);
    tick.lastElementChild.textContent = momentFormats[step < 60000 ? 'second' : date.getHours() || date.getMinutes() ? 'time' : 'day'](date);
  });
}

// initTimes prepares the time elements in new markup: it adds tooltips, and shows ages and local times.
function initTimes(root) {
  for (const time of root.querySelectorAll('time[data-ms]')) {
    const ahead = Number(time.dataset.ms) - nowFor(time) > MAX_SKEW;
    time.title = `since ${momentFormats.full(new Date(Number(time.dataset.ms)))}${ahead ? ' (reported by a clock that is ahead of the console’s)' : ''}`;
  }
  for (const time of root.querySelectorAll('time[data-until]')) {
    time.title = momentFormats.full(new Date(Number(time.dataset.until)));
  }
  for (const time of root.querySelectorAll('time[data-at]')) {
    const date = new Date(Number(time.dataset.at));
    const today = date.toDateString() === new Date().toDateString();
    time.textContent = momentFormats[today ? 'second' : 'full'](date);
  }
  for (const element of root.querySelectorAll('[data-moment]:not(input)')) {
    const { moment, form = 'full' } = element.dataset;
    element.textContent = momentFormats[form](new Date(Number(moment)));
  }
  for (const element of root.querySelectorAll('[data-zone]')) element.textContent = zoneName;
  root.querySelectorAll('[data-tick-step]').forEach(alignTicks);
  updateTimes(root);
}

initTimes(document);

// On a phone, the navigation scrolls sideways. scrollIntoView would also move the starting point of the Tab key.
for (const link of document.querySelectorAll('.sections [aria-current="true"]')) {
  link.parentElement.scrollLeft = link.offsetLeft + (link.offsetWidth - innerWidth) / 2;
}
