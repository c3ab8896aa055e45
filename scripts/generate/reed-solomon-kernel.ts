/** `npm run generate -- kernel` assembles the Reed-Solomon kernel. A test checks that the result is up to date. */
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import loadWabt from 'wabt';

const SOURCE_PATH = fileURLToPath(new URL('../../src/common/encoding/reed-solomon-kernel.wat', import.meta.url));
export const KERNEL_MODULE_PATH = SOURCE_PATH.replace(/wat$/, 'ts');

export async function renderKernelModule(): Promise<string> {
  const module = (await loadWabt()).parseWat(SOURCE_PATH, readFileSync(SOURCE_PATH, 'utf8'), { simd: true });
  module.resolveNames();
  module.validate();
  const hex = Buffer.from(module.toBinary({}).buffer).toString('hex');
  const lines = (hex.match(/.{1,96}/g) ?? []).map((line) => `  '${line}'`);
  return (
    '/** Generated from reed-solomon-kernel.wat by `npm run generate -- kernel`. Do not edit. */\n' +
    `export const KERNEL_HEX =\n${lines.join(' +\n')};\n`
  );
}

if (process.argv[1] === import.meta.filename) writeFileSync(KERNEL_MODULE_PATH, await renderKernelModule());
