/** `npm run generate -- settings` writes settings.md and errors.md in docs/reference from their catalogs. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { renderErrorsDocument } from './errors-document.ts';
import { renderSettingsDocument } from './settings-document.ts';

const DOCS = path.resolve(import.meta.dirname, '../../docs');

writeFileSync(path.join(DOCS, 'reference/settings.md'), renderSettingsDocument());
writeFileSync(path.join(DOCS, 'reference/errors.md'), renderErrorsDocument());
