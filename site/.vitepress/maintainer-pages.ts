/** The path prefixes of the pages for maintainers, which have their own sidebar and are not in the search index. */
export const MAINTAINER_PATHS = [
  'ARCHITECTURE',
  'CONTRIBUTING',
  'docs/internals/',
  'k8s/chaos/',
  'scripts/',
  'src/',
  'test/',
];
