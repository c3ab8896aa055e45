/** Generates policies that fill the size limit with what is most expensive to parse, translate or compare. */
const ARN = 'arn:aws:s3:::';

type Elements = Record<string, unknown>;

const repeat = <T>(count: number, create: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => create(i));
const toWord = (i: number): string => i.toString(26).replace(/\d/g, (digit) => 'qrstuvwxyz'.charAt(Number(digit)));

/** Each returns the statements for a size of `n`. */
const SHAPES: Readonly<Record<string, (n: number, bucket: string) => readonly Elements[]>> = {
  'a run of wildcards': (n) => [{ Resource: [ARN + '*'.repeat(n), `${ARN}*a`] }],
  'alternating wildcards': (n, bucket) => [{ Resource: `${ARN}${bucket}/${'*a?'.repeat(n)}` }],
  'a run of variables': (n, bucket) => [{ Resource: `${ARN}${bucket}/${'${aws:userid}'.repeat(n)}` }],
  'unclosed variables': (n, bucket) => [{ Resource: `${ARN}${bucket}/${'${ '.repeat(n)}` }],
  'spaces in a variable': (n, bucket) => [{ Resource: `${ARN}${bucket}/\${${' '.repeat(n)}` }],
  'many buckets': (n) => [{ Resource: repeat(n, (i) => `${ARN}*${toWord(i)}${i % 2 === 0 ? '/*' : ''}`) }],
  'many statements': (n, bucket) => repeat(n, (i) => ({ Resource: `${ARN}${bucket}/${toWord(i)}*` })),
  'many bucket statements': (n) => repeat(n, (i) => ({ Resource: [`${ARN}${toWord(i)}/*`, `${ARN}*${toWord(i)}`] })),
  'many action patterns': (n) => [{ Action: repeat(n, (i) => `s3:*${toWord(i)}*`) }],
  'many matching action patterns': (n) => [{ Action: repeat(n, (i) => `s3:${'*'.repeat(i + 1)}t*`) }],
  'a long action pattern': (n) => [{ Action: `s3:${'*?'.repeat(n)}` }],
  'many statements for versions': (n) => repeat(n, (i) => ({ Action: `s3:*Version${'*'.repeat((i % 9) + 1)}` })),
  'many conditions': (n) => [
    {
      Condition: {
        StringLike: Object.fromEntries(repeat(n, (i) => [`s3:ExistingObjectTag/${toWord(i)}`, '*'] as const)),
      },
    },
  ],
  'many spellings of one key': (n) => {
    const spell = (key: string, i: number): string =>
      [...key].map((letter, bit) => ((i >> bit) % 2 === 1 ? letter.toUpperCase() : letter)).join('');
    const tests = repeat(n, (i) => [spell(i % 2 === 0 ? 'aws:userid' : 'aws:username', i >> 1), i] as const);
    const StringEquals = { ...Object.fromEntries(tests), 'aws:Referer': '', 's3:ExistingObjectTag/a': 'b' };
    return [{ Action: 's3:GetObjectVersionT*', Resource: [`${ARN}*a`, `${ARN}*c/*`], Condition: { StringEquals } }];
  },
  'many values': (n) => [{ Condition: { StringLike: { 'aws:Referer': repeat(n, (i) => `*${toWord(i)}`) } } }],
  'a long value': (n) => [{ Condition: { StringLike: { 'aws:Referer': '*?'.repeat(n) } } }],
  'many conditional statements': (n) =>
    repeat(n, (i) => ({ Condition: { StringNotEquals: { 'aws:Referer': toWord(i) } } })),
  'many principals': (n) => [{ Principal: { AWS: repeat(n, toWord) } }],
  'nested values': (n) => [{ Condition: { Null: { 'aws:Referer': `NEST${'['.repeat(n)}${']'.repeat(n)}NEST` } } }],
};

/** Returns pairs of a title and a policy. Many of them are invalid. */
export function listHostilePolicies(
  bucket: string,
  bytesMax: number,
): readonly (readonly [title: string, text: string])[] {
  return Object.entries(SHAPES).flatMap(([title, createStatements]) =>
    ['Allow', 'Deny'].flatMap((Effect) =>
      [[], ['Action'], ['Resource'], ['Action', 'Resource']].map((negated) => {
        const defaults = { Effect, Principal: '*', Action: 's3:*', Resource: `${ARN}${bucket}/*` };
        const format = (n: number): string => {
          const Statement = createStatements(n, bucket).map((elements) => ({ ...defaults, ...elements }));
          const text = JSON.stringify({ Version: '2012-10-17', Statement }).replace(/"NEST|NEST"/g, '');
          return negated.reduce((result, name) => result.replaceAll(`"${name}":`, `"Not${name}":`), text);
        };
        return [
          `${Effect}${negated.map((name) => `, Not${name}`).join('')} of ${title}`,
          formatLargest(format, bytesMax),
        ] as const;
      }),
    ),
  );
}

function formatLargest(format: (n: number) => string, bytesMax: number): string {
  let n = 1;
  while (n < bytesMax && format(n * 2).length <= bytesMax) n *= 2;
  for (let step = n >> 1; step > 0; step >>= 1) if (format(n + step).length <= bytesMax) n += step;
  return format(n);
}
