// Applies the reader's choice of a tab to all examples, on this page and the following ones.

import { onContentUpdated } from "vitepress";
import { onMounted } from "vue";

const key = "rowlock-language";

function showChoice() {
  for (const group of document.querySelectorAll(".vp-code-group")) {
    const inputs = [...group.querySelectorAll(".tabs input")];
    const chosen = inputs.findIndex((input) => input.labels[0].textContent === localStorage.getItem(key));
    if (chosen < 0) continue;
    inputs[chosen].checked = true;
    for (const [i, block] of [...group.querySelector(".blocks").children].entries()) block.classList.toggle("active", i === chosen);
  }
}

function choose({ target }) {
  if (!target.matches(".vp-code-group input")) return;
  const [label] = target.labels;
  const { top } = label.getBoundingClientRect();
  localStorage.setItem(key, label.textContent);
  showChoice();
  scrollBy(0, label.getBoundingClientRect().top - top); // The examples above have changed their heights.
}

/** Must be called in the theme's setup. */
export function rememberLanguage() {
  onContentUpdated(showChoice);
  onMounted(() => addEventListener("change", choose));
}
