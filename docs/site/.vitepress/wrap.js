// Long lines of code wrap (see theme/manual.css). This gives each line its indentation, so that its continuation is indented further.

const tabSize = 4;

/** A Shiki transformer that sets the CSS variable --indent of each indented line, in characters. */
export const markIndentation = {
  name: "mark-indentation",
  line(node, number) {
    const text = this.tokens[number - 1].map(({ content }) => content).join("");
    const { length } = text.match(/^\s*/)[0].replaceAll("\t", " ".repeat(tabSize));
    if (length > 0) node.properties.style = `--indent:${length}`;
  },
};
