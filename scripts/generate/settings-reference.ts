/** `npm run generate -- settings` writes settings.md and errors.md in docs/reference from their catalogs. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { settingsDocument } from '../../src/app/config/settings-help.ts';
import { errorsDocument } from '../../src/api/errors-document.ts';

const DOCS = path.resolve(import.meta.dirname, '../../docs');

writeFileSync(path.join(DOCS, 'reference/settings.md'), settingsDocument());
writeFileSync(path.join(DOCS, 'reference/errors.md'), errorsDocument());
