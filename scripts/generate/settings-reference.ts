/** `npm run generate -- settings` writes settings.md and errors.md in docs/reference from their catalogs. */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { formatSettingsDocument } from '../../src/config/settings-help.ts';
import { renderErrorsDocument } from './errors-document.ts';

const DOCS = path.resolve(import.meta.dirname, '../../docs');

writeFileSync(path.join(DOCS, 'reference/settings.md'), formatSettingsDocument());
writeFileSync(path.join(DOCS, 'reference/errors.md'), renderErrorsDocument());
