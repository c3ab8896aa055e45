/** `npm run generate -- kernel` assembles the WebAssembly kernels. Tests check that the results are up to date. */
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import loadWabt from 'wabt';
import { renderMd5Kernel } from './md5-kernel.ts';

const KERNELS = ['crc', 'reed-solomon', 'md5'] as const;
type KernelName = (typeof KERNELS)[number];

export function getKernelPath(name: KernelName, extension: 'wat' | 'ts'): string {
  const folder = name === 'md5' ? 'seal' : 'encoding';
  return fileURLToPath(new URL(`../../src/common/${folder}/${name}-kernel.${extension}`, import.meta.url));
}

export async function renderKernelModule(name: KernelName): Promise<string> {
  const [source, text] =
    name === 'md5'
      ? ['scripts/generate/md5-kernel.ts', renderMd5Kernel()]
      : [`${name}-kernel.wat`, readFileSync(getKernelPath(name, 'wat'), 'utf8')];
  const module = (await loadWabt()).parseWat(source, text, { simd: true, relaxed_simd: true, threads: true });
  const base64 = Buffer.from(module.toBinary({}).buffer).toString('base64');
  const lines = (base64.match(/.{1,112}/g) ?? []).map((line) => `  '${line}'`);
  return (
    `/** Generated from ${source} by \`npm run generate -- kernel\`. Do not edit. */\n` +
    `export const KERNEL_BASE64 =\n${lines.join(' +\n')};\n`
  );
}

if (process.argv[1] === import.meta.filename)
  for (const name of KERNELS) writeFileSync(getKernelPath(name, 'ts'), await renderKernelModule(name));
