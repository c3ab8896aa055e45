import { readFileSync } from 'node:fs';
import path from 'node:path';
import type { DefaultTheme } from 'vitepress';

const HEADING_OR_LINK = /^(#{2,3}) (.+)$|^- \[(.+?)\]\((.+?)\.md\)/gm;

/** Converts the headings and lists of docs/README.md, so that GitHub and the site have the same table of contents. */
export function readSidebar(root: string): DefaultTheme.SidebarItem[] {
  const contents = readFileSync(path.join(root, 'docs/README.md'), 'utf8');
  const sections: DefaultTheme.SidebarItem[] = [];
  let items: DefaultTheme.SidebarItem[] = [];
  for (const [, level, heading = '', title = '', target = ''] of contents.matchAll(HEADING_OR_LINK)) {
    if (level === undefined) {
      items.push({ text: title, link: path.posix.join('/docs', target).replace(/^\/README$/, '/') });
      continue;
    }
    items = [];
    if (level === '##') sections.push({ text: heading, items });
    else sections.at(-1)?.items?.push({ text: heading, items, collapsed: true });
  }
  return sections;
}
