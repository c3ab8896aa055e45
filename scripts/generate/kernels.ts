/** `npm run generate -- kernel` assembles the WebAssembly kernels. Tests check that the results are up to date. */
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import loadWabt from 'wabt';

const KERNELS = ['crc', 'reed-solomon'] as const;
type KernelName = (typeof KERNELS)[number];

export function getKernelPath(name: KernelName, extension: 'wat' | 'ts'): string {
  return fileURLToPath(new URL(`../../src/common/encoding/${name}-kernel.${extension}`, import.meta.url));
}

export async function renderKernelModule(name: KernelName): Promise<string> {
  const sourcePath = getKernelPath(name, 'wat');
  const module = (await loadWabt()).parseWat(sourcePath, readFileSync(sourcePath, 'utf8'), { simd: true });
  module.resolveNames();
  module.validate();
  const hex = Buffer.from(module.toBinary({}).buffer).toString('hex');
  const lines = (hex.match(/.{1,96}/g) ?? []).map((line) => `  '${line}'`);
  return (
    `/** Generated from ${name}-kernel.wat by \`npm run generate -- kernel\`. Do not edit. */\n` +
    `export const KERNEL_HEX =\n${lines.join(' +\n')};\n`
  );
}

if (process.argv[1] === import.meta.filename)
  for (const name of KERNELS) writeFileSync(getKernelPath(name, 'ts'), await renderKernelModule(name));
