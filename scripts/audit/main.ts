/** Entry point of `npm run audit`. */
import path from 'node:path';
import { parseToolArguments } from '../../test/support/tool-arguments.ts';
import { auditRelease } from './checks.ts';

const USAGE = `Usage: npm run audit

Fails if the packaged Node.js is outdated, if it or a shipped npm package has a known advisory, or if a source cannot be
reached. See docs/guides/install.md#the-nodejs-runtime.`;

parseToolArguments(USAGE, { options: {} });
const findings = await auditRelease({
  root: path.resolve(import.meta.dirname, '../..'),
  nodeReleasesUrl: 'https://nodejs.org/dist/index.json',
  nodeAdvisoriesUrl: 'https://raw.githubusercontent.com/nodejs/security-wg/main/vuln/core/index.json',
  environment: process.env,
});
for (const { level, message } of findings) console.log(`${level}: ${message}`);
const isFailed = findings.some(({ level }) => level === 'error');
console.log(isFailed ? 'The audit failed.' : 'The audit passed.');
process.exitCode = isFailed ? 1 : 0;
