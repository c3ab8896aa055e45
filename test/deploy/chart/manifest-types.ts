/**
 * Validates manifests offline against the Kubernetes client models. Reports unknown fields and wrong types, which an
 * API server would reject or silently drop.
 */
import * as models from '@kubernetes/client-node';
import type { Manifest } from './chart-files.ts';

interface Attribute {
  readonly name: string;
  readonly baseName: string;
  readonly type: string;
}

interface Model {
  getAttributeTypeMap(): readonly Attribute[];
}

const MODELS = models as unknown as Readonly<Record<string, Model | undefined>>;
/** Accepted `typeof` results for each scalar model type. */
const SCALARS: Readonly<Record<string, readonly string[]>> = {
  string: ['string'],
  number: ['number'],
  boolean: ['boolean'],
  IntOrString: ['string', 'number'],
  Date: ['string'],
};

/** Returns one message per error. Kinds without a model, such as custom resources, are not checked. */
export function validateManifest(manifest: Manifest): readonly string[] {
  const version = manifest.apiVersion.split('/').at(-1) ?? '';
  const model = MODELS[`${version[0]?.toUpperCase() ?? ''}${version.slice(1)}${manifest.kind}`];
  return model === undefined ? [] : validateObject(manifest, model, manifest.kind);
}

function validateObject(value: unknown, model: Model, fieldPath: string): readonly string[] {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return [`${fieldPath}: expected an object`];
  const attributes = new Map(model.getAttributeTypeMap().map((attribute) => [attribute.baseName, attribute]));
  return Object.entries(value).flatMap(([key, field]) => {
    const attribute = attributes.get(key);
    return attribute === undefined
      ? [`${fieldPath}.${key}: unknown field`]
      : validateField(field, attribute.type, `${fieldPath}.${key}`);
  });
}

function validateField(value: unknown, type: string, fieldPath: string): readonly string[] {
  if (value === null) return [`${fieldPath}: null`];
  const item = /^Array<(.*)>$/.exec(type)?.[1];
  if (item !== undefined)
    return Array.isArray(value)
      ? value.flatMap((entry, i) => validateField(entry, item, `${fieldPath}[${i}]`))
      : [`${fieldPath}: expected an array`];
  const entry = /^\{ \[key: string\]: (.*); \}$/.exec(type)?.[1];
  if (entry !== undefined)
    return typeof value === 'object'
      ? Object.entries(value).flatMap(([key, field]) => validateField(field, entry, `${fieldPath}.${key}`))
      : [`${fieldPath}: expected a map`];
  const scalars = SCALARS[type];
  if (scalars !== undefined)
    return scalars.includes(typeof value) ? [] : [`${fieldPath}: expected ${type}, got ${JSON.stringify(value)}`];
  const model = MODELS[type];
  return model === undefined ? [] : validateObject(value, model, fieldPath);
}
