import { describe, expect, test } from '@jest/globals';
import { Ajv, type ValidateFunction } from 'ajv';
import path from 'node:path';
import { CHART, listCiValuesFiles, readText, readValues } from './chart-files.ts';
import { listDocumentedValues, updateValuesTable } from '../../../scripts/generate/chart-readme.ts';

const schema = JSON.parse(readText(path.join(CHART, 'values.schema.json'))) as object;
const validate: ValidateFunction = new Ajv({ allErrors: true, strict: true, allowUnionTypes: true }).compile(schema);
const defaults = readValues('values.yaml') as Record<string, unknown>;

test('the defaults and all values files in ci/ are valid', () => {
  expect(validate(defaults)).toBe(true);
  expect(listCiValuesFiles().length).toBeGreaterThan(2);
  for (const file of listCiValuesFiles()) {
    validate(readValues(file));
    expect([file, validate.errors ?? []]).toEqual([file, []]);
  }
});

describe('the schema rejects', () => {
  test.each<[string, object]>([
    ['a misspelled key', { replicas: 3 }],
    ['a misspelled nested key', { gateway: { service: { prot: 80 } } }],
    ['a negative number of replicas', { replicaCount: -1 }],
    ['a port out of range', { gateway: { port: 70_000 } }],
    ['an unknown leave policy', { shutdown: { leavePolicy: 'maybe' } }],
    ['a non-numeric volume size', { persistence: { size: 'large' } }],
    ['shared volumes', { persistence: { accessModes: ['ReadWriteMany'] } }],
    ['a malformed digest', { image: { digest: 'latest' } }],
    ['a config variable without the DHT_ prefix', { config: { LOG_LEVEL: 'debug' } }],
    ['a replication factor above the maximum', { cluster: { replicationFactor: 17 } }],
  ])('%s', (_title, invalidValues) => {
    expect(validate(invalidValues)).toBe(false);
  });
});

test('accepts the global and enabled keys set by a parent chart', () => {
  expect(validate({ global: { anything: 1 }, enabled: true })).toBe(true);
});

test('every value is documented and the README table is current', () => {
  expect(listDocumentedValues().filter(({ help }) => help === null)).toEqual([]);
  const readme = readText(path.join(CHART, 'README.md'));
  expect(updateValuesTable(readme)).toBe(readme);
});

test('the schema covers every key in values.yaml', () => {
  type SchemaNode = {
    readonly properties?: Readonly<Record<string, SchemaNode>>;
    readonly additionalProperties?: unknown;
  };
  const findMissingKeys = (value: unknown, node: SchemaNode, prefix: string): string[] =>
    node.properties === undefined || typeof value !== 'object' || value === null
      ? []
      : Object.entries(value).flatMap(([key, field]) => {
          const childSchema = node.properties?.[key];
          return childSchema === undefined
            ? [`${prefix}${key}`]
            : findMissingKeys(field, childSchema, `${prefix}${key}.`);
        });
  expect(findMissingKeys(defaults, schema as SchemaNode, '')).toEqual([]);
});
