// Converts times and time fields to the user's time zone. URLs keep times in UTC, so that a shared link shows the same
// period to every user.
'use strict';

(() => {
  const pad2 = (n) => String(n).padStart(2, '0');
  const date = (t) => `${t.getFullYear()}-${pad2(t.getMonth() + 1)}-${pad2(t.getDate())}`;
  const time = (t) => `${pad2(t.getHours())}:${pad2(t.getMinutes())}`;
  const timeWithSeconds = (t) => `${time(t)}:${pad2(t.getSeconds())}`;
  const formats = {
    time,
    second: timeWithSeconds,
    day: (t) => t.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' }),
  };
  for (const element of document.querySelectorAll('[data-moment]')) {
    const moment = new Date(Number(element.dataset.moment));
    if (element.localName === 'input') {
      element.value = `${date(moment)}T${timeWithSeconds(moment)}`;
    } else {
      element.textContent = element.dataset.form ? formats[element.dataset.form](moment) : `${date(moment)} ${timeWithSeconds(moment)}`;
    }
  }
  for (const button of document.querySelectorAll('[data-tomorrow]')) {
    const morning = new Date();
    morning.setDate(morning.getDate() + 1);
    morning.setHours(9, 0, 0, 0);
    button.value = morning.toISOString();
    button.hidden = false;
  }
  if (typeof initTimes === 'function') initTimes(document); // only pages with ages load markup.js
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
