/**
 * Entry point of `npm run generate -- dashboards`. The generated JSON is committed so that installing the chart does
 * not require Node.js; a test verifies that it is current.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { renderDashboards } from './all.ts';

const OUTPUT_DIRECTORY = path.resolve(import.meta.dirname, '../dht/files/dashboards');

mkdirSync(OUTPUT_DIRECTORY, { recursive: true });
for (const [name, text] of renderDashboards()) writeFileSync(path.join(OUTPUT_DIRECTORY, name), text);
