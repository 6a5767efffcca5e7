// Shows the values of a chart's interval on hover, touch and keyboard focus. It reads them from the chart's table, and
// depends on markup.js.
'use strict';

(() => {
  const PLOT = '.plot > svg';
  const GAP = 8; // px around the tooltip

  /** @type {(tag: string, className: string, ...children: (Node | string)[]) => HTMLElement} */
  const create = (tag, className, ...children) => {
    const element = Object.assign(document.createElement(tag), { className });
    element.append(...children);
    return element;
  };

  // Both are outside the charts, so that live updates don't remove them.
  const cursor = create('div', 'chart-cursor');
  const tooltip = create('div', 'chart-values num');
  tooltip.ariaLive = 'polite';
  tooltip.ariaAtomic = 'true';
  document.querySelector('main').append(cursor, tooltip);

  /**
   * The selection is a time for the keyboard and a position for the pointer, because live charts move.
   * @type {{plot: SVGElement, at?: number, x?: number} | null}
   */
  let selected = null;

  /** @param {typeof selected} next */
  function select(next) {
    selected = next?.plot?.isConnected ? next : null;
    cursor.hidden = !selected;
    if (!selected) {
      tooltip.replaceChildren();
      return;
    }
    const { plot, at, x } = selected;
    const [start, step, length] = [plot.dataset.start, plot.dataset.step, plot.dataset.length].map(Number);
    const box = plot.getBoundingClientRect();
    const width = box.width / length;
    const index = Math.min(Math.max(Math.floor(x === undefined ? (at - start) / step : (x - box.left) / width), 0), length - 1);
    selected.at = start + index * step;
    patchChildren(tooltip, create('div', '', describeInterval(selected.at, step), ...describeValues(plot, selected.at)));
    place(new DOMRect(box.left + index * width, box.top, width, box.height), index < length / 2);
  }

  /** @type {(at: number, step: number) => HTMLElement} */
  function describeInterval(at, step) {
    const [from, until] = [new Date(at), new Date(at + step)];
    const { day, [step < 60000 ? 'second' : 'time']: time } = momentFormats;
    return create('div', 'dim', `${day(from)} ${time(from)} – ${day(until) === day(from) ? '' : `${day(until)} `}${time(until)}`);
  }

  /** @type {(plot: SVGElement) => HTMLTableElement} */
  const tableOf = (plot) => plot.closest('.graph').querySelector('table');

  /** @type {(plot: SVGElement, at: number) => HTMLElement[]} */
  function describeValues(plot, at) {
    const row = tableOf(plot).querySelector(`[data-moment="${at}"]`)?.closest('tr');
    if (!row) return [create('div', '', 'No data')];
    return [...tableOf(plot).querySelectorAll('[data-tone]')].map((th) =>
      create('div', `key ${th.dataset.tone}`, th.textContent, create('b', '', row.cells[th.cellIndex].textContent)));
  }

  /**
   * place highlights an interval's column, and puts the tooltip next to it.
   * @type {(column: DOMRect, onRight: boolean) => void}
   */
  function place(column, onRight) {
    for (const name of ['left', 'top', 'width', 'height']) cursor.style[name] = `${column[name]}px`;
    const left = onRight ? column.right + GAP : column.left - GAP - tooltip.offsetWidth;
    tooltip.style.left = `${Math.max(Math.min(left, document.documentElement.clientWidth - tooltip.offsetWidth - GAP), GAP)}px`;
    tooltip.style.top = `${column.top}px`;
  }

  /**
   * latest returns the start of the last interval that has data.
   * @type {(plot: SVGElement) => number}
   */
  const latest = (plot) => Number(tableOf(plot).querySelector('[data-moment]').dataset.moment);

  /** @param {PointerEvent} event */
  function onPointer({ target, clientX }) {
    const plot = target.closest(PLOT);
    if (plot || selected?.x !== undefined) select({ plot, x: clientX });
  }

  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    const plot = event.target;
    if (event.key === 'Escape') select(null);
    if (!plot.matches(PLOT) || event.altKey || event.ctrlKey || event.metaKey) return;
    const [from, step] = [selected?.plot === plot ? selected.at : latest(plot), Number(plot.dataset.step)];
    const at = { ArrowLeft: from - step, ArrowRight: from + step, Home: -Infinity, End: Infinity }[event.key];
    if (at === undefined) return;
    event.preventDefault();
    select({ plot, at });
  }

  document.addEventListener('pointermove', onPointer);
  document.addEventListener('pointerdown', onPointer);
  document.documentElement.addEventListener('pointerleave', (event) => event.pointerType === 'mouse' && onPointer(event));
  document.addEventListener('keydown', onKeyDown);
  document.addEventListener('focusin', ({ target }) => {
    if (target.matches(PLOT) && selected?.plot !== target) select({ plot: target, at: latest(target) });
  });
  document.addEventListener('focusout', ({ target }) => { if (selected?.plot === target) select(null); });
  for (const name of ['partchange', 'scroll', 'resize']) addEventListener(name, () => selected && select(selected), true);
})();
