/** Returns `page` with `blocks` between the comments `<!-- NAME: begin ... -->` and `<!-- NAME: end -->`. */
export function replaceMarkedSection(page: string, name: string, blocks: readonly string[]): string {
  const markers = new RegExp(`^(.*<!-- ${name}: begin[^\\n]*\\n).*(<!-- ${name}: end -->.*)$`, 's');
  const [, before, after] = markers.exec(page) ?? [];
  if (before === undefined || after === undefined) throw new Error(`The page has no markers for "${name}".`);
  return [before, ...blocks, after].join('\n');
}
