/** The first line of a code block, as tools/readme.mjs writes it. */
const FILE_NAME = /^\/\/ ([\w.-]+\.m?[jt]s)\n/;

/** A plugin of markdown-it that turns the file name in the first line of a code block into the title of the block. */
export function showFileNames(markdown) {
  const renderFence = markdown.renderer.rules.fence;
  markdown.renderer.rules.fence = (tokens, index, ...rest) => {
    const [line, name] = FILE_NAME.exec(tokens[index].content) ?? [];
    if (name === undefined) return renderFence(tokens, index, ...rest);
    tokens[index].content = tokens[index].content.slice(line.length);
    return `<div class="file-name">${name}</div>${renderFence(tokens, index, ...rest)}`;
  };
}
