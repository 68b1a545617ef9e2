// The default theme, with the manual's styles, search options and tabs.

import DefaultTheme from "vitepress/theme";
import { ranking, terms } from "../search.js";
import { rememberLanguage } from "./language.js";
import "./manual.css";
import "./home.css";

export default {
  extends: DefaultTheme,
  setup: rememberLanguage,
  // VitePress sends the functions of its configuration to the browser as text, so they lose their imports. These replace them.
  enhanceApp({ siteData }) {
    const site = siteData.value;
    const { search, version } = site.themeConfig;
    const options = { ...search.options, miniSearch: { options: terms, searchOptions: ranking(version) } };
    siteData.value = { ...site, themeConfig: { ...site.themeConfig, search: { ...search, options } } };
  },
};
