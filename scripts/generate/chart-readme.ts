/**
 * `npm run generate -- chart` builds the values table in the chart's README from the comments in values.yaml. A test
 * checks that the table is up to date.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { isMap, isScalar, parseDocument, type Node, type Pair, type YAMLMap } from 'yaml';
import { CHART, readText } from '../../test/deploy/chart/chart-files.ts';
import { replaceMarkedSection } from './marked-section.ts';

export interface DocumentedValue {
  readonly key: string;
  readonly default: string;
  /** Null if the key has no comment. */
  readonly help: string | null;
}

/** Returns every leaf key, and every map whose comment starts with `# --`. */
export function listDocumentedValues(): readonly DocumentedValue[] {
  const root = parseDocument(readText(path.join(CHART, 'values.yaml'))).contents;
  return isMap(root) ? collectValues(root, '') : [];
}

function collectValues(map: YAMLMap, prefix: string): DocumentedValue[] {
  return map.items.flatMap((pair, i) => {
    const { key, value } = pair as Pair<Node, Node | null>;
    const name = `${prefix}${isScalar(key) ? String(key.value) : ''}`;
    // The parser attaches the comment above a map's first key to the map itself.
    const comment = key.commentBefore ?? (i === 0 ? map.commentBefore : null) ?? null;
    const help = extractHelp(comment);
    if (help === null && isMap(value) && value.items.length > 0) return collectValues(value, `${name}.`);
    return [{ key: name, default: JSON.stringify(value?.toJSON() ?? null), help }];
  });
}

function extractHelp(comment: string | null): string | null {
  const lines = (comment ?? '').split('\n').map((line) => line.trim());
  const startIndex = lines.findLastIndex((line) => line.startsWith('-- '));
  return startIndex < 0 ? null : lines.slice(startIndex).join(' ').slice('-- '.length);
}

/** Returns `readme` with its values table regenerated. */
export function updateValuesTable(readme: string): string {
  const rows = listDocumentedValues().map(
    ({ key, default: text, help }) => `| \`${key}\` | \`${text.replaceAll('|', '\\|')}\` | ${help ?? ''} |`,
  );
  return replaceMarkedSection(readme, 'values', ['| Key | Default | Description |', '|---|---|---|', ...rows]);
}

if (process.argv[1] === import.meta.filename) {
  const file = path.join(CHART, 'README.md');
  writeFileSync(file, updateValuesTable(readText(file)));
}
