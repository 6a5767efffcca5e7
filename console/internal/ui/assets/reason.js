// Reports a reason that is too long while the user types, and keeps the form from being submitted with it.
'use strict';

(() => {
  const reason = /** @type {HTMLInputElement} */ (document.getElementById('reason'));
  const limit = Number(reason.dataset.maxBytes);

  reason.addEventListener('input', () => {
    const { length } = new TextEncoder().encode(reason.value.trim());
    const message = length > limit ? `The reason is ${length} bytes long. Shorten it to ${limit} bytes.` : '';
    reason.setCustomValidity(message);
    document.getElementById('reason-length').textContent = message;
  });
})();
