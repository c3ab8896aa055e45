import { readFileSync } from 'node:fs';
import path from 'node:path';
import type { DefaultTheme } from 'vitepress';
import { MAINTAINER_PATHS } from './maintainer-pages.ts';

const HEADING_OR_LINK = /^(#{2,3}) (.+)$|^- \[(.+?)\]\((.+?)\.md\)/gm;

/** Returns the sidebar for each path prefix. */
export function readSidebars(root: string): DefaultTheme.SidebarMulti {
  const internals = readContents(root, '/docs/internals');
  return {
    ...Object.fromEntries(MAINTAINER_PATHS.map((prefix) => [`/${prefix}`, internals])),
    // Among prefixes of the same depth, VitePress takes the first that matches, so this one must be last.
    '/': readContents(root, '/docs'),
  };
}

/** Converts the headings and lists of a directory's README, so that GitHub and the site have the same contents. */
function readContents(root: string, directory: string): DefaultTheme.SidebarItem[] {
  const contents = readFileSync(path.join(root, directory, 'README.md'), 'utf8');
  const sections: DefaultTheme.SidebarItem[] = [];
  let items: DefaultTheme.SidebarItem[] = [];
  for (const [, level, heading = '', title = '', target = ''] of contents.matchAll(HEADING_OR_LINK)) {
    if (level === undefined) {
      items.push({ text: title, link: path.posix.join(directory, target).replace(/^\/README$/, '/') });
      continue;
    }
    items = [];
    if (level === '##') sections.push({ text: heading, items });
    else sections.at(-1)?.items?.push({ text: heading, items, collapsed: true });
  }
  return sections;
}
