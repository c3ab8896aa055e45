/** The site is the repository's Markdown files, which are written for GitHub. This makes them render the same here. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { slug } from 'github-slugger';
import { defineConfig, type MarkdownRenderer } from 'vitepress';
import { checkBuiltLinks, rewriteLinks } from './links.ts';
import { SEARCH_OPTIONS } from './search.ts';
import { readSidebars } from './sidebar.ts';

const ROOT = path.resolve(import.meta.dirname, '../..');
/** The path under which the site is served, such as `/dht/`. */
const BASE = process.env['SITE_BASE'] ?? '/';
/** The web address of the repository, for links to files that are not pages. */
const REPOSITORY = process.env['SITE_REPOSITORY'];

const manifest = JSON.parse(readFileSync(path.join(ROOT, 'package.json'), 'utf8')) as Record<string, string>;

function renderCodeAsOnGitHub({ renderer: { rules }, utils }: MarkdownRenderer): void {
  const renderFence = rules.fence;
  rules.fence = (tokens, index, ...rest) =>
    tokens[index]?.info === 'mermaid'
      ? `<MermaidDiagram source="${utils.escapeHtml(tokens[index].content)}" />`
      : (renderFence?.(tokens, index, ...rest) ?? '');
  // Without v-pre, Vue would evaluate the braces of a Helm template.
  rules.code_inline = (tokens, index) => `<code v-pre>${utils.escapeHtml(tokens[index]?.content ?? '')}</code>`;
}

export default defineConfig({
  title: 'dht',
  description: manifest['description'] ?? '',
  base: BASE,
  srcDir: ROOT,
  srcExclude: ['{coverage,data,release,store}/**', 'loadtest/reports/**'],
  outDir: 'dist',
  cacheDir: 'node_modules/.cache',
  rewrites: { 'README.md': 'index.md' },
  markdown: {
    anchor: { slugify: slug },
    // GitHub has no attribute syntax, and the pages end lines with ranges such as `{1...4}`.
    attrs: { disable: true },
    config: (markdown) => {
      markdown.use(renderCodeAsOnGitHub).use(rewriteLinks, { root: ROOT, repository: REPOSITORY });
    },
  },
  // The examples link to a server that the reader has started.
  ignoreDeadLinks: 'localhostLinks',
  buildEnd: ({ outDir }) => {
    checkBuiltLinks(outDir, BASE);
  },
  themeConfig: {
    nav: [
      { text: 'Concepts', link: '/docs/concepts' },
      { text: 'All pages', link: '/docs/README' },
      { text: `Release ${manifest['version'] ?? ''}`, link: '/CHANGELOG' },
    ],
    sidebar: readSidebars(ROOT),
    outline: [2, 3],
    search: { provider: 'local', options: SEARCH_OPTIONS },
    socialLinks: REPOSITORY === undefined ? [] : [{ icon: 'github', link: REPOSITORY }],
  },
  vite: {
    resolve: {
      // The pages are outside this directory, so they cannot find its packages.
      alias: [
        {
          find: /^vue(?=\/server-renderer$|$)/,
          replacement: path.dirname(createRequire(import.meta.url).resolve('vue/package.json')),
        },
      ],
    },
    build: {
      // The large chunks are Mermaid and the search index, which load on demand.
      chunkSizeWarningLimit: 4096,
      rollupOptions: {
        // Rollup mistakes a comment in Mermaid for an annotation.
        onwarn: (warning, warn) => {
          if (warning.code !== 'INVALID_ANNOTATION') warn(warning);
        },
      },
    },
  },
});
