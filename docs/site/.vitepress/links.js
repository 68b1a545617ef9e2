// Translates the links between the repository's files into those of the site, and fails the build if a link is broken.

import { existsSync } from "node:fs";
import { join, posix, relative } from "node:path";

/** The repository at the tag of this version. `make version` keeps it current. */
export const repository = "https://github.com/rowlock/rowlock/blob/v0.13.0";

/** The landing page takes the place of the repository's README. */
const moved = { "docs/site/home.md": "index.md", "README.md": "overview.md" };

/** Returns a page's path in the site's tree. A README becomes the index page of its directory. */
export const rewrite = (page) => moved[page] ?? page.replace(/\/README\.md$/, "/index.md");

/** Returns the path on the site of a Markdown file. */
export const address = (page) => `/${rewrite(page)}`.replace(/\/index\.md$/, "/").replace(/\.md$/, ".html");

/** Returns the file that a link on a page refers to, relative to the root, and its "#anchor". Other links have no file. */
export function target(page, href) {
  if (/^([a-z][a-z0-9+.-]*:|#)/i.test(href)) return {};
  const [, path, anchor] = href.match(/^([^#]*)(.*)$/);
  return { file: posix.join(posix.dirname(page), decodeURI(path)), anchor };
}

/** A markdown-it plugin that sends links to Markdown files to their pages, and links to other files to the repository. */
export function resolveLinks(md, root) {
  const render = md.renderer.rules.link_open;
  md.renderer.rules.link_open = (tokens, i, options, env, self) => {
    const href = tokens[i].attrGet("href");
    const page = relative(root, env.realPath ?? env.path); // before the rewrite
    const { file, anchor } = target(page, href);
    if (file !== undefined) {
      if (!existsSync(join(root, file))) throw new Error(`${page}: broken link to ${href}`);
      tokens[i].attrSet("href", (file.endsWith(".md") ? address(file) : `${repository}/${file}`) + anchor);
    }
    return render(tokens, i, options, env, self);
  };
}

/** Returns build hooks that check each link to an anchor against the rendered pages. VitePress checks only that the page exists. */
export function checkAnchors() {
  const anchors = new Set();
  const links = [];
  return {
    transformHtml(html, _, { page }) {
      for (const [, id] of html.matchAll(/<[^<>]* id="([^"]+)"/g)) anchors.add(`${address(page)}#${id}`);
      for (const [, path, anchor] of html.matchAll(/<a [^<>]*?href="(\/[^"#]*)?(#[^"]+)"/g)) {
        links.push({ page, to: (path ?? address(page)) + decodeURI(anchor) });
      }
    },
    buildEnd() {
      const broken = links.filter(({ to }) => !anchors.has(to)).map(({ page, to }) => `${page}: broken link to ${to}`);
      if (broken.length > 0) throw new Error(broken.join("\n"));
    },
  };
}
