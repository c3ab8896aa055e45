/**
 * Describes the MD5 kernel of src/common/seal/md5-lanes.ts in WebAssembly text.
 *
 * Each step of MD5 depends on the previous one, so one hash leaves most of a core idle. The exported functions advance
 * 1, 2, 4 or 8 independent hashes (lanes) in one loop. A group is the lanes that share an instruction: one with i32
 * arithmetic, and four with i32x4.
 *
 * Source: RFC 1321, section 3.4.
 */
import { MD5_SCRATCH, MD5_SINES } from '../../src/common/seal/md5-scratch.ts';

interface Arithmetic {
  readonly type: 'i32' | 'v128';
  readonly lanes: number;
  readonly add: string;
  readonly rotate: (value: string, bits: number) => string;
  /** Makes the next block of a group available to `getAddend`. */
  readonly loadBlock: (group: number) => string;
  /** The sum of a step's word of the block and its constant. */
  readonly getAddend: (group: number, step: number) => string;
}

const ROTATIONS = [7, 12, 17, 22, 5, 9, 14, 20, 4, 11, 16, 23, 6, 10, 15, 21];
/** For each round, the word of its first step and the distance to that of the next. */
const WORD_ORDERS = [
  [0, 1],
  [1, 5],
  [5, 3],
  [0, 7],
] as const;

const repeat = (count: number, render: (index: number) => string): string =>
  Array.from({ length: count }, (_, index) => render(index)).join('\n');
const get = (name: string): string => `(local.get $${name})`;
const load = (type: string, address: number): string => `(${type}.load offset=${address} (i32.const 0))`;
const getBlockAddress = (lane: number): string =>
  `(i32.add ${load('i32', MD5_SCRATCH.addresses + 4 * lane)} ${get('at')})`;

function getWord(step: number): number {
  const [first, stride] = WORD_ORDERS[step >> 4] ?? WORD_ORDERS[0];
  return (first + stride * step) % 16;
}

const SCALAR: Arithmetic = {
  type: 'i32',
  lanes: 1,
  add: 'i32.add',
  rotate: (value, bits) => `(i32.rotl ${value} (i32.const ${bits}))`,
  loadBlock: (group) => `(local.set $block${group} ${getBlockAddress(group)})`,
  getAddend: (group, step) =>
    `(i32.add (i32.load offset=${4 * getWord(step)} ${get(`block${group}`)}) (i32.const ${MD5_SINES[step]}))`,
};

const getWordAddress = (group: number, word: number): number => MD5_SCRATCH.words + 16 * (16 * group + word);

/** Interleaves the first or second halves of two vectors, in elements of `bytes` bytes. */
function interleave(first: string, second: string, half: number, bytes: number): string {
  const indexes = Array.from({ length: 16 }, (_, i) => {
    const element = Math.floor(i / bytes);
    return 16 * (element % 2) + 8 * half + bytes * (element >> 1) + (i % bytes);
  });
  return `(i8x16.shuffle ${indexes.join(' ')} ${get(first)} ${get(second)})`;
}

/** Turns four words of each lane's block into four vectors that have one word of every lane. */
function transposeQuarter(group: number, quarter: number): string {
  return [
    repeat(4, (i) => `(local.set $row${i} (v128.load offset=${16 * quarter} ${get(`block${i}`)}))`),
    repeat(4, (i) => `(local.set $pair${i} ${interleave(`row${i & 2}`, `row${i | 1}`, i % 2, 4)})`),
    repeat(4, (i) => {
      const word = interleave(`pair${i >> 1}`, `pair${2 + (i >> 1)}`, i % 2, 8);
      return `(v128.store offset=${getWordAddress(group, 4 * quarter + i)} (i32.const 0) ${word})`;
    }),
  ].join('\n');
}

const VECTOR: Arithmetic = {
  type: 'v128',
  lanes: 4,
  add: 'i32x4.add',
  rotate: (value, bits) =>
    `(v128.or (i32x4.shl (local.tee $row0 ${value}) (i32.const ${bits}))
      (i32x4.shr_u ${get('row0')} (i32.const ${32 - bits})))`,
  loadBlock: (group) =>
    repeat(4, (i) => `(local.set $block${i} ${getBlockAddress(4 * group + i)})`) +
    repeat(4, (quarter) => transposeQuarter(group, quarter)),
  // V8 would assemble a vector constant from scalars at each use.
  getAddend: (group, step) =>
    `(i32x4.add ${load('v128', getWordAddress(group, getWord(step)))} ${load('v128', MD5_SCRATCH.sines + 16 * step)})`,
};

/** Returns terms whose sum is the round's function. Only the last one waits for `b`, the previous step's result. */
function listTerms(type: string, round: number, b: string, c: string, d: string): string[] {
  const and = (x: string, y: string): string => `(${type}.and ${x} ${y})`;
  const xor = (x: string, y: string): string => `(${type}.xor ${x} ${y})`;
  const not = (x: string): string => (type === 'v128' ? `(v128.not ${x})` : xor(x, '(i32.const -1)'));
  if (round === 0) return [xor(and(xor(c, d), b), d)];
  if (round === 1) return [and(c, not(d)), and(b, d)];
  return round === 2 ? [xor(xor(c, d), b)] : [xor(`(${type}.or ${not(d)} ${b})`, c)];
}

function renderStep({ type, add, rotate, getAddend }: Arithmetic, group: number, step: number): string {
  const getName = (role: number): string => `state${group}_${(role - step) & 3}`;
  const [round, b] = [step >> 4, get(getName(1))];
  const terms = [getAddend(group, step), ...listTerms(type, round, b, get(getName(2)), get(getName(3)))];
  const sum = terms.reduce((total, term) => `(${add} ${total} ${term})`, get(getName(0)));
  return `(local.set $${getName(0)} (${add} ${rotate(sum, ROTATIONS[4 * round + (step % 4)] ?? 0)} ${b}))`;
}

/** The function takes a length, which is a positive multiple of 64. */
function renderFunction(arithmetic: Arithmetic, groups: number): string {
  const { type, lanes, add, loadBlock } = arithmetic;
  const forEachWord = (render: (name: string, address: number) => string): string =>
    repeat(groups, (group) =>
      repeat(4, (word) =>
        render(`state${group}_${word}`, MD5_SCRATCH.states + 4 * (MD5_SCRATCH.maxLanes * word + lanes * group)),
      ),
    );
  const addPrevious = (name: string, address: number): string =>
    `(${type}.store offset=${address} (i32.const 0) (local.tee $${name} (${add} ${get(name)} ${load(type, address)})))`;
  return `(func (export "hash${lanes * groups}") (param $length i32) (local $at i32)
    ${repeat(4, (i) => `(local $block${i} i32) (local $row${i} v128) (local $pair${i} v128)`)}
    ${forEachWord((name) => `(local $${name} ${type})`)}
    ${forEachWord((name, address) => `(local.set $${name} ${load(type, address)})`)}
    (loop $nextBlock
      ${repeat(groups, loadBlock)}
      ${repeat(64, (step) => repeat(groups, (group) => renderStep(arithmetic, group, step)))}
      ${forEachWord(addPrevious)}
      (local.set $at (i32.add ${get('at')} (i32.const 64)))
      (br_if $nextBlock (i32.lt_u ${get('at')} ${get('length')}))))`;
}

export function renderMd5Kernel(): string {
  const functions = [SCALAR, VECTOR].flatMap((arithmetic) => [1, 2].map((n) => renderFunction(arithmetic, n)));
  return `(module (import "pool" "memory" (memory 1 65536 shared))\n${functions.join('\n')})`;
}
