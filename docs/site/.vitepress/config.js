// The configuration of the manual's site, which `make docs` builds from the repository's Markdown files.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { slug } from "github-slugger";
import { defineConfig } from "vitepress";
import { checkAnchors, repository, resolveLinks, rewrite } from "./links.js";
import { markdownLink, writeMarkdown } from "./markdown.js";
import { navigation } from "./navigation.js";
import { renderForSearch, terms } from "./search.js";
import { tabs } from "./tabs.js";
import { keepText } from "./text.js";
import { fenceIndentedCode, markIndentation } from "./wrap.js";

const here = (path) => fileURLToPath(new URL(path, import.meta.url));

// Tests set ROWLOCK_TEST_MANUAL to build a site from other files.
const root = process.env.ROWLOCK_TEST_MANUAL ?? here("../../..");
const version = repository.split("/").at(-1);

const logo = `data:image/svg+xml,${encodeURIComponent(readFileSync(here("../../../web/src/mark.svg"), "utf8"))}`;

// A page is compiled to a module that imports Vue. The pages are outside this directory, so they would not find its node_modules.
const resolveVue = {
  name: "resolve-vue",
  resolveId(id, importer) {
    return /^vue(\/|$)/.test(id) && importer?.includes(".md") ? this.resolve(id, here("config.js")) : null;
  },
};

const anchors = checkAnchors();

export default defineConfig({
  title: "Rowlock",
  description: "A distributed task scheduler in one binary",
  head: [["link", { rel: "icon", href: logo }]],
  srcDir: root,
  srcExclude: ["bin/**", "**/build/**", "**/testdata/**"], // VitePress itself excludes node_modules and dist.
  outDir: join(root, "bin/docs"),
  cacheDir: here("../node_modules/.cache"),
  metaChunk: true, // Without it, every page has a copy of the navigation's data.
  rewrites: rewrite,
  ignoreDeadLinks: "localhostLinks",
  transformHead: ({ pageData }) => markdownLink(pageData.filePath),
  transformHtml: anchors.transformHtml,
  buildEnd(site) {
    anchors.buildEnd();
    writeMarkdown(site);
  },
  markdown: {
    anchor: { slugify: slug },
    attrs: { disable: true }, // It would take text in braces for attributes.
    languageAlias: { "sh-session": "shellsession", alloy: "hcl", haproxy: "ini", diagram: "ini" },
    codeTransformers: [markIndentation],
    config: (md) => md.use(resolveLinks, root).use(keepText).use(tabs).use(fenceIndentedCode),
  },
  themeConfig: {
    logo,
    nav: [
      { text: "Overview", link: "/overview.html" },
      { text: "Contents", link: "/docs/" },
      { text: version, link: repository },
    ],
    sidebar: navigation(root),
    outline: [2, 3],
    search: { provider: "local", options: { detailedView: true, _render: renderForSearch, miniSearch: { options: terms } } },
    version: version.slice(1), // theme/index.js ranks this version's part of the changelog above the others.
  },
  vite: {
    plugins: [resolveVue],
    build: { chunkSizeWarningLimit: 4000 }, // The search index is one chunk, which is loaded on demand.
  },
});
