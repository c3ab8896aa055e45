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
      // Most readers want a guide or the reference.
      boostDocument: (id) => (/\/(?:internals|src|test|scripts)\/|CHANGELOG/.test(String(id)) ? 0.3 : 1),
    },
  },
};
