// Publishes the manual for programs that read text, such as coding agents: each page as Markdown, and an
// index in the format of https://llmstxt.org.
//
// A page keeps its path in the repository, so the links between pages work unchanged.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import MarkdownIt from "markdown-it";
import { address, repository, target } from "./links.js";

const md = new MarkdownIt({ html: true });

/** The landing page is mostly layout, and the overview has the same facts. */
const landingPage = "docs/site/home.md";

/** The group of the navigation that llms.txt lists under "Optional", which a reader may skip. */
const optionalGroup = "Internals";

/**
 * Returns a page's source without its comments. They are directives for the manual's tests, such as a
 * command that kills a member, which a reader must not take for steps of a procedure.
 */
function withoutComments(source) {
  const isComment = ({ type, content }) => type === "html_block" && /^\s*<!--.*-->\s*$/s.test(content);
  const lines = source.split("\n");

  for (const { map } of md.parse(source, {}).filter(isComment).reverse()) {
    // One blank line replaces the comment and those around it, so that its neighbors stay separate blocks.
    let [start, end] = map;
    while (lines[start - 1] === "") start--;
    while (lines[end] === "") end++;
    lines.splice(start, end - start, "");
  }
  return lines.join("\n").trimStart();
}

/** Returns a page's source, in which links to files that the site lacks lead to the repository. */
function withRepositoryLinks(page, source) {
  const tokens = md.parse(source, {}).flatMap(({ children }) => children ?? []);
  const hrefs = new Set(tokens.map((token) => token.attrGet("href") ?? token.attrGet("src")).filter(Boolean));

  let text = source;
  for (const href of hrefs) {
    const { file, anchor } = target(page, href);
    if (file === undefined || file.endsWith(".md")) continue;
    text = text.replaceAll(`](${href})`, () => `](${repository}/${file}${anchor})`);
  }
  return text;
}

/** Returns an inline token as one line, without its links and emphasis. */
function plain({ children }) {
  const parts = children.map(({ type, content }) => {
    if (type === "code_inline") return `\`${content}\``;
    if (type === "softbreak") return " ";
    return type === "text" ? content : "";
  });
  return parts.join("").trim();
}

/** Returns the first sentence of a page's introduction, or else its sections. `body` has the tokens after the title. */
function summary(body) {
  const [first, introduction] = body;
  const sentence = first?.type === "paragraph_open" && plain(introduction).match(/^.*?\.(?= [A-Z`]|$)/);
  if (sentence) return sentence[0];

  const isSectionTitle = (_, i) => body[i - 1]?.type === "heading_open" && body[i - 1].tag === "h2";
  const sections = body.filter(isSectionTitle).map(plain);
  return sections.length > 0 ? `Sections: ${sections.join("; ")}` : "";
}

/** Returns a page's line in llms.txt: its title and its summary. */
function entry(page, source) {
  const tokens = md.parse(source, {}).filter(({ type }) => type !== "html_block");
  const heading = tokens.findIndex(({ type }) => type === "heading_open");
  if (heading < 0) return `- [${page}](/${page})`;

  const [, title, , ...body] = tokens.slice(heading);
  const link = `- [${plain(title)}](/${page})`;
  const text = summary(body);
  return text ? `${link}: ${text}` : link;
}

/** Returns llms.txt, with the groups and the order of the navigation. `sources` maps pages to their text. */
function index({ title, description, themeConfig }, sources) {
  const pages = new Map([...sources.keys()].map((page) => [address(page), page]));
  const pagesOf = ({ link, items = [] }) => [...(link ? [pages.get(link)] : []), ...items.flatMap(pagesOf)];

  const sections = themeConfig.sidebar.map((group) => {
    const heading = group.text === optionalGroup ? "Optional" : md.utils.unescapeAll(group.text);
    const entries = pagesOf(group).map((page) => entry(page, sources.get(page)));
    return `## ${heading}\n\n${entries.join("\n")}`;
  });
  const introduction = `This is the manual of version ${themeConfig.version}. Start with the [overview](/README.md).`;
  return `${[`# ${title}`, `> ${description}`, introduction, ...sections].join("\n\n")}\n`;
}

/** Returns the tags for a page's head that point to its Markdown. */
export function markdownLink(page) {
  if (!page || page === landingPage) return [];
  return [["link", { rel: "alternate", type: "text/markdown", href: `/${page}` }]];
}

/** Writes the pages and llms.txt into the built site. */
export function writeMarkdown({ srcDir, outDir, pages, site }) {
  const sources = new Map(pages.map((page) => [page, readFileSync(join(srcDir, page), "utf8")]));
  sources.delete(landingPage);

  for (const [page, source] of sources) {
    const path = join(outDir, page);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, withRepositoryLinks(page, withoutComments(source)));
  }
  writeFileSync(join(outDir, "llms.txt"), index(site, sources));
}
