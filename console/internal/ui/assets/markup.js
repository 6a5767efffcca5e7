// What the pages are made of: markup from the server, and times that count.
'use strict';

// ---- Markup from the server, which has escaped what other processes wrote

const policy = window.trustedTypes
  ? window.trustedTypes.createPolicy('console', { createHTML: (html) => html })
  : { createHTML: (html) => html };

function parse(html) {
  const template = document.createElement('template');
  template.innerHTML = policy.createHTML(html);
  return template.content;
}

// patch makes an element or a text as another one is. It leaves alone what is so already:
// a click that has begun ends on the same row, and text that is selected stays selected. What somebody has opened stays open.
function patch(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name) && name !== 'open') old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  patchChildren(old, fresh);
}

// patchChildren does so with what is in a node. Rows and links are known by their keys,
// and stay the same when others come and go.
function patchChildren(parent, fresh) {
  const keyOf = (node) => node.dataset && node.dataset.key;
  const idOf = (node) => keyOf(node) || node.nodeName;
  const keyed = new Map([...parent.childNodes].filter(keyOf).map((node) => [keyOf(node), node]));
  const wanted = new Set([...fresh.childNodes].map(idOf));
  let at = parent.firstChild;
  const drop = () => {
    const next = at.nextSibling;
    at.remove();
    at = next;
  };
  for (const node of [...fresh.childNodes]) {
    const key = keyOf(node);
    while (at && (!wanted.has(idOf(at)) || key && at.nodeType === Node.TEXT_NODE)) drop();
    if (keyed.has(key) && keyed.get(key) !== at) at = parent.insertBefore(keyed.get(key), at);
    if (at && idOf(at) === idOf(node)) {
      patch(at, node);
      at = at.nextSibling;
    } else {
      parent.insertBefore(node, at);
    }
  }
  while (at) drop();
}

// ---- Time, by the server's clock

let offset = Number(document.body.dataset.now) - Date.now();
let present = Date.now() + offset; // what ages are counted to, for all at once
const two = (n) => String(n).padStart(2, '0');

function age(ms) {
  const s = Math.max(0, Math.floor(ms / 1000));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${two(s % 60)}s`;
  if (s < 86400) return `${Math.floor(s / 3600)}h ${two(Math.floor(s / 60) % 60)}m`;
  return `${Math.floor(s / 86400)}d ${two(Math.floor(s / 3600) % 24)}h`;
}

// until is how long a moment takes to come. The tick of a job can be overdue.
function until(time, ms) {
  if (time.dataset.soon === undefined) return age(ms);
  return ms <= -1000 ? `overdue by ${age(-ms)}` : time.dataset.soon + age(ms);
}

const AHEAD = 3000; // ms by which clocks may differ without a word about it

// past is how long ago a moment was. One that is to come is by a clock that is ahead.
const past = (ms) => (ms < -AHEAD ? `clock +${age(-ms).replace(/ \d+.$/, '')}` : age(ms));

// clock is what time it is for an element. It stands still for what is known of a
// backend that is lost.
function clock(element) {
  const frozen = element.closest('[data-asof]');
  return frozen ? Number(frozen.dataset.asof) : present;
}

function count(root) {
  const put = (time, text) => {
    if (time.firstChild.data !== text) time.firstChild.data = text;
  };
  for (const time of root.querySelectorAll('time[data-ms]')) put(time, past(clock(time) - Number(time.dataset.ms)));
  for (const time of root.querySelectorAll('time[data-until]')) put(time, until(time, Number(time.dataset.until) - clock(time)));
}

// settle makes new markup ready to be shown: ages, and moments in local time.
function settle(root) {
  for (const time of root.querySelectorAll('time[data-ms]')) {
    const ahead = Number(time.dataset.ms) - clock(time) > AHEAD;
    time.title = `since ${new Date(Number(time.dataset.ms)).toLocaleString()}${ahead ? ' (reported by a clock that is ahead of the console’s)' : ''}`;
  }
  for (const time of root.querySelectorAll('time[data-until]')) {
    time.title = new Date(Number(time.dataset.until)).toLocaleString();
  }
  for (const time of root.querySelectorAll('time[data-at]')) {
    const moment = new Date(Number(time.dataset.at));
    const today = moment.toDateString() === new Date().toDateString();
    time.textContent = today ? moment.toLocaleTimeString() : moment.toLocaleString();
  }
  count(root);
}
