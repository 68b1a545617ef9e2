// VitePress compiles a page as a Vue template, in which {{name}} is an expression and <ID> is a component. In the manual, both are text.

/** Matches the start of the HTML that pages may use. */
const markup = /^\s*<(!--|\/?(a|br|details|div|img|kbd|picture|source|sub|summary|sup)[\s/>])/;

/** Removes comments, which would be indexed for search, and marks the paths of images as relative, so that Vite copies the files. */
const html = (text) => text.replace(/<!--.*?-->/gs, "").replace(/ (src|srcset)="(?!\w+:)/g, ' $1="./');

/** A markdown-it plugin that keeps double braces and placeholders in angle brackets as text. */
export function keepText(md) {
  const { rules } = md.renderer;
  rules.html_inline = (tokens, i) => {
    const { content } = tokens[i];
    return markup.test(content) ? html(content) : md.utils.escapeHtml(content);
  };
  rules.html_block = (tokens, i, _, env) => {
    const { content } = tokens[i];
    return markup.test(content) ? html(content) : `<p>${md.renderInline(content, env)}</p>`;
  };
  const render = md.renderer.render.bind(md.renderer);
  md.renderer.render = (...args) => render(...args).replace(/\{(?=\{)/g, "&#123;");
}
