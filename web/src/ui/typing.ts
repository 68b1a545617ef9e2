/** Whether a key press is text input, or belongs to a dialog, rather than being a shortcut. */
export const isTyping = (target: EventTarget | null) =>
  (target instanceof HTMLInputElement && !["checkbox", "radio"].includes(target.type)) ||
  target instanceof HTMLTextAreaElement ||
  target instanceof HTMLSelectElement ||
  document.querySelector("dialog[open]") !== null;
