// The script of the pages with times to choose: it has them in the reader's time zone. Addresses have them in UTC, so that
// they show the same to everybody.
'use strict';

(() => {
  const two = (n) => String(n).padStart(2, '0');
  const date = (t) => `${t.getFullYear()}-${two(t.getMonth() + 1)}-${two(t.getDate())}`;
  const time = (t) => `${two(t.getHours())}:${two(t.getMinutes())}`;
  const exact = (t) => `${time(t)}:${two(t.getSeconds())}`;
  const forms = {
    time,
    second: exact,
    day: (t) => t.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' }),
  };
  for (const element of document.querySelectorAll('[data-moment]')) {
    const moment = new Date(Number(element.dataset.moment));
    if (element.localName === 'input') {
      element.value = `${date(moment)}T${exact(moment)}`;
    } else {
      element.textContent = element.dataset.form ? forms[element.dataset.form](moment) : `${date(moment)} ${exact(moment)}`;
    }
  }
  for (const button of document.querySelectorAll('[data-tomorrow]')) {
    const morning = new Date();
    morning.setDate(morning.getDate() + 1);
    morning.setHours(9, 0, 0, 0);
    button.value = morning.toISOString();
    button.hidden = false;
  }
  if (typeof settle === 'function') settle(document); // there are ages
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone || 'your time zone';
  for (const element of document.querySelectorAll('[data-zone]')) element.textContent = zone;
  for (const form of document.querySelectorAll('form')) {
    form.addEventListener('formdata', (event) => {
      for (const field of form.querySelectorAll('input[type="datetime-local"]')) {
        if (field.value) event.formData.set(field.name, new Date(field.value).toISOString().replace('.000', ''));
      }
    });
  }
})();
