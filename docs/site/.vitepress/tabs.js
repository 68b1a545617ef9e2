// Shows the versions of an example as tabs. The pages are also read on GitHub, so they cannot use VitePress's syntax for code groups.

const labels = { go: "Go", python: "Python", ts: "TypeScript", sh: "Shell", bash: "Shell" };
const order = Object.values(labels);

/**
 * Returns the consecutive code blocks that begin at tokens[start], skipping HTML comments. The languages must appear in the order Go, Python,
 * TypeScript, shell, each at most once. Any other block or content ends the sequence.
 */
function versions(tokens, start) {
  const blocks = [];
  let last = -1;
  for (const token of tokens.slice(start)) {
    if (token.type === "html_block" && token.content.startsWith("<!--")) continue;
    const position = token.type === "fence" ? order.indexOf(labels[token.info]) : -1;
    if (position <= last) break;
    last = position;
    blocks.push(token);
  }
  return blocks;
}

/**
 * A markdown-it plugin that turns consecutive code blocks into tabs. A group needs at least two of Go, Python and TypeScript, so a single
 * program and the shell command that runs it remain separate blocks.
 */
export function tabs(md) {
  md.core.ruler.push("tabs", ({ tokens, Token }) => {
    for (let i = 0; i < tokens.length; i++) {
      const blocks = tokens[i].type === "fence" ? versions(tokens, i) : [];
      if (blocks.filter(({ info }) => labels[info] !== "Shell").length < 2) continue;
      for (const block of blocks) block.info += ` [${labels[block.info]}]`;
      const end = tokens.indexOf(blocks.at(-1)) + 1;
      const [open, close] = [new Token("container_code-group_open", "div", 1), new Token("container_code-group_close", "div", -1)];
      tokens.splice(i, end - i, open, ...blocks, close);
      i += blocks.length + 1;
    }
  });
}
