// Converts time fields to the user's time zone. URLs keep times in UTC, so that a shared link shows the same period to
// every user. It depends on markup.js.
'use strict';

(() => {
  for (const field of document.querySelectorAll('input[data-moment]')) {
    const text = momentFormats.full(new Date(Number(field.dataset.moment)));
    field.value = field.type === 'text' ? text : text.replace(' ', 'T');
  }
  // The server parses free-form times in this zone, and redirects to a URL in UTC.
  for (const field of document.querySelectorAll('input[name="tz"]')) field.value = zoneName;
  // Report a mistyped time at its field, instead of leaving the page.
  for (const field of document.querySelectorAll('input[name="at"]')) {
    field.addEventListener('input', () => field.setCustomValidity(''));
    field.form.addEventListener('submit', async (event) => {
      event.preventDefault();
      const url = `${field.form.action}?${new URLSearchParams(new FormData(field.form))}`;
      const response = await fetch(url, { redirect: 'manual' }).catch(() => null); // the navigation reports a failure
      const message = response?.status === 400 && parseHTML(await response.text()).querySelector('.empty strong')?.textContent;
      field.setCustomValidity(message ? message.replace(/^Invalid at/, 'Invalid time') : '');
      if (field.reportValidity()) location.assign(url);
    });
  }
  for (const button of document.querySelectorAll('[data-tomorrow]')) {
    const morning = new Date();
    morning.setDate(morning.getDate() + 1);
    morning.setHours(9, 0, 0, 0);
    button.value = morning.toISOString();
    button.hidden = false;
  }
  // A link to a calendar day selects that day in the user's time zone. Such a day need not have 24 hours.
  const midnight = (daysAgo) => {
    const now = new Date();
    return new Date(now.getFullYear(), now.getMonth(), now.getDate() - daysAgo).toISOString().replace('.000', '');
  };
  for (const link of document.querySelectorAll('a[data-days-ago]')) {
    const [target, current] = [new URL(link.href), new URLSearchParams(location.search)];
    const daysAgo = Number(link.dataset.daysAgo);
    target.searchParams.set('since', midnight(daysAgo));
    target.searchParams.set('until', midnight(daysAgo - 1));
    link.href = target.href;
    link.setAttribute('aria-current', ['since', 'until'].every((name) => current.get(name) === target.searchParams.get(name)));
  }
  for (const form of document.querySelectorAll('form')) {
    form.addEventListener('formdata', (event) => {
      for (const field of form.querySelectorAll('input[type="datetime-local"]')) {
        if (field.value) event.formData.set(field.name, new Date(field.value).toISOString().replace('.000', ''));
      }
    });
  }
})();
