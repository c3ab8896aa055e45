import type { DefaultTheme } from 'vitepress';

/** VitePress sends these functions to the browser as source text, so they cannot refer to anything outside them. */
export const SEARCH_OPTIONS: DefaultTheme.LocalSearchOptions = {
  detailedView: true,
  miniSearch: {
    options: {
      // Terms match by prefix, so "a" would rank the longest pages first.
      processTerm: (term) => (/^(?:a|an|and|do|how|i|in|is|my|of|on|the|to)$/i.test(term) ? null : term.toLowerCase()),
    },
    searchOptions: {
      combineWith: 'AND',
      // Most readers want a guide, and few want the pages for maintainers.
      boostDocument: (id: string) => {
        if (/\/(?:internals|src|test|scripts)\/|CHANGELOG/.test(id)) return 0.2;
        return id.includes('/reference/') ? 0.5 : 1;
      },
    },
  },
};
