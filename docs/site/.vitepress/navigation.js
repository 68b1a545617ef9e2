// Derives the site's navigation from docs/README.md, so that there is only one list of pages.

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import MarkdownIt from "markdown-it";
import { address, target } from "./links.js";

const contents = "docs/README.md";
const md = new MarkdownIt({ html: true });

/** Returns the headings and the linked pages of a page, in order. A paragraph that is entirely bold counts as a heading. */
function outline(root, page) {
  return md.parse(readFileSync(join(root, page), "utf8"), {}).flatMap(({ type, content, children }, i, tokens) => {
    if (type !== "inline") return [];
    if (tokens[i - 1].type === "heading_open" || /^\*\*[^*[]+\*\*$/.test(content)) {
      return [{ heading: md.utils.escapeHtml(children.map((child) => child.content).join("")) }];
    }
    return children
      .filter((child) => child.type === "link_open")
      .map((link) => target(page, link.attrGet("href")))
      .filter(({ file }) => file?.endsWith(".md"));
  });
}

/**
 * Returns a group for each heading of the contents, with the pages that are linked below it. A page appears once, under its own title.
 * A README is followed by the pages of its directory that it links to and the contents omit, such as those of the runbook.
 */
export function navigation(root) {
  const all = outline(root, contents);
  const entries = all.slice(all.findIndex(({ heading }, i) => heading && i > 0)); // without the title and the introduction
  const inContents = new Set(entries.map(({ file }) => file));
  const listed = new Set([contents]);

  function item(page) {
    if (listed.has(page)) return [];
    listed.add(page);
    const own = outline(root, page);
    const below = ({ file }) => page.endsWith("/README.md") && file?.startsWith(`${posix.dirname(page)}/`) && !inContents.has(file);
    const items = own.filter(below).flatMap(({ file }) => item(file));
    const text = own.find(({ heading }) => heading)?.heading ?? page;
    return [{ text, link: address(page), ...(items.length > 0 && { items, collapsed: true }) }];
  }

  const groups = [];
  for (const { heading, file } of entries) {
    if (heading) groups.push({ text: heading, collapsed: false, items: [] });
    else groups.at(-1).items.push(...item(file));
  }
  return groups.filter(({ items }) => items.length > 0);
}
