/** Adapts relative links to the site, and fails the build if one is broken. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import type { MarkdownEnv, MarkdownRenderer } from 'vitepress';

interface LinkOptions {
  /** The absolute path of the repository. */
  readonly root: string;
  /** Its web address. Without one, a link to a file that is not a page becomes plain text. */
  readonly repository: string | undefined;
}

const RELATIVE_LINK = /^(?![a-z]+:)([^#]+)(#.*)?$/;

/** A markdown-it plugin. Throws while rendering if the target of a link does not exist. */
export function rewriteLinks(markdown: MarkdownRenderer, { root, repository }: LinkOptions): void {
  markdown.core.ruler.push('rewrite-links', (state) => {
    const page = (state.env as MarkdownEnv).path;
    const tokens = state.tokens.flatMap(({ children }) => children ?? []);
    for (const [index, token] of tokens.entries()) {
      const [, target, anchor = ''] = RELATIVE_LINK.exec(token.attrGet('href') ?? '') ?? [];
      if (target === undefined) continue;
      const file = path.relative(root, path.resolve(path.dirname(page), target));
      if (!existsSync(path.join(root, file))) throw new Error(`Broken link in ${page}: ${target}`);

      if (file.endsWith('.md')) token.attrSet('href', `/${file === 'README.md' ? 'index.md' : file}${anchor}`);
      else if (repository !== undefined) token.attrSet('href', `${repository}/blob/main/${file}${anchor}`);
      else {
        const closingToken = tokens.slice(index).find(({ type }) => type === 'link_close');
        for (const tag of [token, closingToken]) Object.assign(tag ?? {}, { type: 'text', content: '' });
      }
    }
  });
}

/**
 * Checks every link within the built site, including the sidebar. VitePress checks neither that nor anchors.
 *
 * @param base - The path under which the site is served, with a trailing slash.
 * @throws Error that lists the broken links.
 */
export function checkBuiltLinks(directory: string, base: string): void {
  const origin = 'https://site.invalid';
  const pages = new Map(
    globSync('**/*.html', { cwd: directory }).map((file) => [
      base + file,
      readFileSync(path.join(directory, file), 'utf8'),
    ]),
  );
  const isBroken = ({ pathname, hash }: URL): boolean => {
    const target = pages.get(pathname.replace(/\/$/, '/index.html'));
    return target === undefined || (hash !== '' && !target.includes(` id="${decodeURIComponent(hash.slice(1))}"`));
  };
  const problems = [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<a [^>]*?href="([^"]+)"/g)]
      .map(([, href = '']) => new URL(href, origin + page))
      .filter((url) => url.origin === origin && isBroken(url))
      .map(({ pathname, hash }) => `Broken link in ${page}: ${pathname}${hash}`),
  );
  if (problems.length > 0) throw new Error(problems.join('\n'));
}
