// The options of MiniSearch. The build and the browser both import this file, because both must turn words into the same terms.

import { stemmer } from "stemmer";

/** Words that a question has, but that say nothing about its subject. */
const stopWords = new Set(
  "a an and are as at be by can do does during for from how i if in into is it my of on or that the to what when why with".split(" "),
);

/** Returns the words of a text. A name such as max-voters or queue_full counts both as a whole and as its parts. */
function tokenize(text) {
  const names = text.replace(/&#?\w+;/g, " ").match(/[\p{L}\p{N}]+([-_][\p{L}\p{N}]+)*/gu) ?? []; // The text has HTML entities.
  return names.flatMap((name) => (/[-_]/.test(name) ? [name, ...name.split(/[-_]/)] : name));
}

/** Returns the stem of a word. Results highlight the stem, so the stemmer's "retri" and "kei" become "retry" and "key" again. */
function processTerm(word) {
  const term = word.toLowerCase();
  if (stopWords.has(term)) return null;
  return term.endsWith("i") ? term : stemmer(term).replace(/i$/, "y");
}

/** The options that decide which terms a section or a query has. */
export const terms = { tokenize, processTerm };

/** Renders a page for the index, unless it is for contributors. */
export function renderForSearch(text, env, md) {
  const internal = /^(CONTRIBUTING|docs\/(adr|ARCHITECTURE|INTERNALS)|sdk\/(conformance|hosts))\b/.test(env.relativePath);
  return internal ? "" : md.render(text, env);
}

/** Returns the factor for a section's score. Guides come first, led by their first sections. The changes of other versions come last. */
function weight(id, headings, version) {
  if (id.startsWith("/docs/guides/steps-")) return 1.5; // A search for "retry" or "cancel" more likely means a task than a step.
  if (id.startsWith("/docs/guides/")) return headings.length === 1 ? 2.5 : 1.5;
  if (id === "/CHANGELOG.html#before-you-upgrade") return 1; // The newest version's notes are part of the manual's upgrade steps.
  if (id.startsWith("/CHANGELOG.")) return headings.some((heading) => heading.startsWith(`${version} `)) ? 0.5 : 0.2;
  return /^\/(bench|docs\/(reference\/commands|api\/routes))\b/.test(id) ? 0.5 : 1;
}

/** Returns the options that rank the results in the manual of a version. */
export const ranking = (version) => ({
  combineWith: "OR", // One word that the manual lacks must not hide a section. Sections that have more of the words score higher.
  prefix: (_, i, all) => i === all.length - 1, // Only the last word can be incomplete.
  fuzzy: (term) => term.length > 4 && 0.2, // A short word is one edit away from many others.
  weights: { prefix: 0.2, fuzzy: 0.1 }, // An exact match has the weight 1.
  bm25: { k: 1.2, b: 0.4, d: 0.5 }, // The default b, 0.7, puts a passing mention in a short section above a long section on the subject.
  boostDocument: (id, _, { title, titles }) => weight(id, [...titles, title], version),
});
