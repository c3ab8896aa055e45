import type { DefaultTheme } from 'vitepress';
import { MAINTAINER_PATHS } from './maintainer-pages.ts';

export const SEARCH_OPTIONS: DefaultTheme.LocalSearchOptions = {
  detailedView: true,
  // VitePress indexes the HTML that this returns.
  _render: (source, env, markdown) =>
    MAINTAINER_PATHS.some((prefix) => env.relativePath.startsWith(prefix)) ? '' : markdown.render(source, env),
  // VitePress sends these functions to the browser as source text, so they cannot refer to anything outside them.
  miniSearch: {
    options: {
      // Terms match by prefix, so "a" would rank the longest pages first.
      processTerm: (term) => (/^(?:a|an|and|do|how|i|in|is|my|of|on|the|to)$/i.test(term) ? null : term.toLowerCase()),
    },
    searchOptions: {
      combineWith: 'AND',
      // Most readers want a guide.
      boostDocument: (id: string) => {
        if (id.includes('CHANGELOG')) return 0.2;
        return id.includes('/reference/') ? 0.5 : 1;
      },
    },
  },
};
