// Converts time fields to the user's time zone. URLs keep times in UTC, so that a shared link shows the same period to
// every user. It depends on markup.js.
'use strict';

(() => {
  for (const field of document.querySelectorAll('input[data-moment]')) {
    field.value = momentFormats.full(new Date(Number(field.dataset.moment))).replace(' ', 'T');
  }
  for (const button of document.querySelectorAll('[data-tomorrow]')) {
    const morning = new Date();
    morning.setDate(morning.getDate() + 1);
    morning.setHours(9, 0, 0, 0);
    button.value = morning.toISOString();
    button.hidden = false;
  }
  for (const form of document.querySelectorAll('form')) {
    form.addEventListener('formdata', (event) => {
      for (const field of form.querySelectorAll('input[type="datetime-local"]')) {
        if (field.value) event.formData.set(field.name, new Date(field.value).toISOString().replace('.000', ''));
      }
    });
  }
})();
