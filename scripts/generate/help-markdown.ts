/** Converts help text, which is written for a terminal, to Markdown for a page in docs/reference. */
import path from 'node:path';

function formatLink(_mention: string, file: string, anchor = ''): string {
  return `[${file}](${path.posix.relative('reference', file)}${anchor})`;
}

/** Links the documents that the text mentions, and formats its flags and variables as code. */
export function formatHelpAsMarkdown(text: string): string {
  return text
    .replaceAll(/"(dht [^"]+)"|(?<![\w-])(--[a-z][a-z-]*|DHT_[A-Z\d_]+)/g, '`$1$2`')
    .replaceAll(/\bdocs\/([\w/-]+\.md)(#[\w-]+)?/g, formatLink)
    .replaceAll(/(?<=^| )\*(?= |$)/g, '`*`');
}
