// Long lines of code wrap (see theme/manual.css). This file prepares the blocks for that.

const tabSize = 4;

/** A Shiki transformer that sets the CSS variable --indent of each indented line, so that its continuation is indented further. */
export const markIndentation = {
  name: "mark-indentation",
  line(node, number) {
    const text = this.tokens[number - 1].map(({ content }) => content).join("");
    const { length } = text.match(/^\s*/)[0].replaceAll("\t", " ".repeat(tabSize));
    if (length > 0) node.properties.style = `--indent:${length}`;
  },
};

/** A markdown-it plugin that renders an indented block of code like a fenced one, so that it has the same style. */
export function fenceIndentedCode(md) {
  md.core.ruler.push("fence-indented-code", ({ tokens }) => {
    for (const token of tokens) if (token.type === "code_block") Object.assign(token, { type: "fence", info: "text" });
  });
}
