// Derives the site's navigation from docs/README.md, so that there is only one list of pages.

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import MarkdownIt from "markdown-it";
import { address, target } from "./links.js";

const contents = "docs/README.md";
const md = new MarkdownIt({ html: true });

/** Returns the text of inline tokens, as HTML. */
const plain = (tokens) => md.utils.escapeHtml(tokens.map(({ content }) => content).join(""));

/** Returns the headings and the linked pages of a page, in order. A paragraph that is entirely bold counts as a heading. */
function outline(root, page) {
  return md.parse(readFileSync(join(root, page), "utf8"), {}).flatMap(({ type, content, children }, i, tokens) => {
    if (type !== "inline") return [];
    if (tokens[i - 1].type === "heading_open" || /^\*\*[^*[]+\*\*$/.test(content)) return [{ heading: plain(children) }];
    return children.flatMap((child, start) => {
      if (child.type !== "link_open") return [];
      const { file } = target(page, child.attrGet("href"));
      const end = children.findIndex(({ type }, j) => j > start && type === "link_close");
      return file?.endsWith(".md") ? [{ file, label: plain(children.slice(start, end)) }] : [];
    });
  });
}

/** Capitalizes a label. systemd is the only name in the manual that must stay in lower case. */
const capitalize = (label) => label.replace(/^(?!systemd)./, (letter) => letter.toUpperCase());

/**
 * Returns a group for each heading of the contents, with the pages that are linked below it. A page appears once, and its label is the text
 * of its link. A README is followed by the pages of its directory that it links to and the contents omit, such as those of the runbook.
 * Their labels are their file names. The design decisions have long names, so only their README lists them.
 */
export function navigation(root) {
  const all = outline(root, contents);
  const entries = all.slice(all.findIndex(({ heading }, i) => heading && i > 0)); // without the title and the introduction
  const inContents = new Set(entries.map(({ file }) => file));
  const listed = new Set([contents]);

  function item(page, label) {
    if (listed.has(page)) return [];
    listed.add(page);
    const own = page.endsWith("/README.md") && page !== "docs/adr/README.md" ? outline(root, page) : [];
    const items = own
      .filter(({ file }) => file?.startsWith(`${posix.dirname(page)}/`) && !inContents.has(file))
      .flatMap(({ file }) => item(file, posix.basename(address(file), ".html").toLowerCase().replaceAll("-", " ")));
    return [{ text: capitalize(label), link: address(page), ...(items.length > 0 && { items, collapsed: true }) }];
  }

  const groups = [];
  for (const { heading, file, label } of entries) {
    if (heading) groups.push({ text: heading, collapsed: groups.length > 0, items: [] }); // The current page's group opens by itself.
    else groups.at(-1).items.push(...item(file, label));
  }
  return groups.filter(({ items }) => items.length > 0);
}
