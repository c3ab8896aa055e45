/** Checks the declaration and the Secrets as `helm template` renders them. */
import { createHash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { V1Role } from '@kubernetes/client-node';
import { RESERVED_USER_NAMES } from '../../../src/iam/access/principal.ts';
import { CHART_DECLARATION_FILE } from '../../../src/platform/kubernetes/kubernetes-declaration-source.ts';
import { parseDeclaration } from '../../../src/services/declaration/declaration-format.ts';
import { HELM, parseManifests, render, type Manifest } from './chart-files.ts';

const describeIfHelm = HELM === null ? describe.skip : describe;

const declareKeys = (...keys: object[]) => ({
  declaration: { users: [{ name: 'app', keys: keys.map((key, index) => ({ accessKey: `app${index}`, ...key })) }] },
});
const declareGrant = (resource: string) => ({
  declaration: { users: [{ name: 'app', grants: [{ resource, permissions: ['read'] }] }] },
});
const declareBucket = (fields: object) => ({ declaration: { buckets: [{ name: 'photos', ...fields }] } });
const GENERATED = declareKeys({ generatedSecret: '{{ .Release.Name }}-app' });
const NO_API = {
  kubernetes: { enabled: false },
  cluster: { existingSecret: 'own' },
  gateway: { auth: { anonymous: true } },
};
const OWN_FILE = { config: { DHT_DECLARATION_FILE: '/own.yaml' } };

/** Returns the manifests by KIND/NAME. */
function renderValues(values: object, ...args: string[]): Record<string, Manifest> {
  const flags = Object.entries(values).flatMap(([key, value]) => ['--set-json', `${key}=${JSON.stringify(value)}`]);
  const result = render('dht', 'store', [...flags, ...args]);
  if (result.kind === 'failed') throw new Error(result.message);
  return Object.fromEntries(parseManifests(result.text).map((it) => [`${it.kind}/${it.metadata.name}`, it]));
}

const getData = (manifest?: Manifest) => manifest?.['data'] as Record<string, string>;

describeIfHelm('helm template', () => {
  test.each([{}, { declaration: null }, GENERATED])('publishes the checksum of a valid declaration: %j', (values) => {
    const manifests = renderValues(values);
    const file = getData(manifests['ConfigMap/dht-declaration'])['declaration.json'] ?? '';
    expect(parseDeclaration(file).empty).toBe(values !== GENERATED);
    expect(manifests['StatefulSet/dht']?.metadata.annotations).toMatchObject({
      'dht/declaration-checksum': createHash('sha256').update(file).digest('hex'),
    });
    expect(JSON.stringify(manifests['StatefulSet/dht'])).toContain(`"${CHART_DECLARATION_FILE}"`);
  });

  test("leaves the user's own declaration file in effect", () => {
    expect(JSON.stringify(renderValues(OWN_FILE))).not.toMatch(/dht.declaration/);
  });

  test('renders a generated Secret without its secret key, and without changing the pods', () => {
    const manifests = renderValues(GENERATED);
    const entries = Object.entries(getData(manifests['Secret/dht-app']));
    expect(Object.fromEntries(entries.map(([name, value]) => [name, atob(value)]))).toEqual({
      AWS_ACCESS_KEY_ID: 'app0',
      AWS_ENDPOINT_URL: 'http://dht.store.svc',
      AWS_REGION: 'us-east-1',
      AWS_DEFAULT_REGION: 'us-east-1',
    });
    expect(manifests['StatefulSet/dht']?.['spec']).toEqual(renderValues({})['StatefulSet/dht']?.['spec']);
  });

  test.each([
    ['own', 'dht-cluster'],
    ['dht-cluster', 'dht-state'],
  ])('gives the nodes no access to the supplied Secret %s', (existingSecret, written) => {
    const manifests = renderValues({ ...GENERATED, cluster: { existingSecret } });
    const rules = (manifests['Role/dht'] as V1Role).rules?.filter(({ resources }) => resources?.includes('secrets'));
    expect(rules?.map(({ resourceNames }) => resourceNames)).toEqual([[written], ['dht-app']]);
    expect(manifests).toHaveProperty(`Secret/${written}`);
    expect(manifests).not.toHaveProperty(`Secret/${existingSecret}`);
  });

  test('does not take over a root key Secret that has the default name', () => {
    const values = { cluster: { existingSecret: 'own' }, gateway: { auth: { rootKeySecret: 'dht-cluster' } } };
    expect(Object.keys(renderValues(values)).filter((it) => it.startsWith('Secret/'))).toEqual(['Secret/dht-state']);
  });

  test('renders no test pods, which kubectl could not update', () => {
    expect(Object.values(renderValues({})).map(({ kind }) => kind)).not.toContain('Pod');
  });

  test('evaluates every Secret name as a template', () => {
    const renderNames = (name: string) => {
      const values = {
        ...declareKeys({ existingSecret: name }, { generatedSecret: `${name}-generated` }),
        global: { imagePullSecrets: [name] },
        imagePullSecrets: [{ name }],
        cluster: { existingSecret: name },
        gateway: {
          auth: { rootKeySecret: name },
          tls: { existingSecret: name },
          ingress: { enabled: true, tls: [{ secretName: name }] },
        },
        webhooks: [{ name: 'hook', endpoint: 'http://hook', authTokenSecret: { name, key: 'token' } }],
        brokersSecret: name,
        oidc: { existingSecret: name },
        vault: { address: 'https://vault', tokenSecret: name, caSecret: name },
        extraEnvFrom: [{ secretRef: { name } }],
        extraVolumes: [{ name: 'extra', secret: { secretName: name } }],
      };
      return renderValues(values, '--api-versions', 'helm.sh/test');
    };
    expect(renderNames('{{ .Release.Name }}-own')).toEqual(renderNames('dht-own'));
  });

  test.each<[string, object]>([
    ['Invalid Secret name "A_B"', declareKeys({ existingSecret: 'A_B' })],
    ['Invalid Secret name ""', { cluster: { existingSecret: '{{ .Values.global.missing }}' } }],
    ['needs either', declareKeys({})],
    ['needs either', declareKeys({ existingSecret: 'a', generatedSecret: 'b' })],
    ['already in use', declareKeys({ generatedSecret: 'a' }, { generatedSecret: 'a' })],
    ['already in use', declareKeys({ generatedSecret: 'a' }, { existingSecret: 'a' })],
    ['already in use', declareKeys({ generatedSecret: 'dht-cluster' })],
    ['requires kubernetes.enabled', { ...NO_API, declaration: { ...GENERATED.declaration, revision: 1 } }],
    ['requires declaration.revision', { ...NO_API, ...declareKeys() }],
    ['are both set', { ...OWN_FILE, ...GENERATED }],
    ['write BUCKET/', declareGrant('photos')],
    ['write BUCKET/', declareGrant('photos/*')],
    ['write BUCKET/', declareGrant('arn:aws:s3:::photos/a')],
    ['accessKey', declareKeys({ accessKey: 'a', existingSecret: 'a' })],
    [
      'access key app0 is listed twice',
      declareKeys({ existingSecret: 'a' }, { accessKey: 'app0', existingSecret: 'b' }),
    ],
    ...RESERVED_USER_NAMES.map((name): [string, object] => ['reserved name', { declaration: { users: [{ name }] } }]),
    ['must be a JSON policy document', declareBucket({ policy: 'none' })],
    ['has both anonymous and policy', declareBucket({ policy: { Statement: [] }, anonymous: ['read'] })],
    ['requires versioning', declareBucket({ objectLock: true, versioning: false })],
    ['must have a DNS name', declareBucket({ name: 'a..b' })],
    ['needs expireDays', declareBucket({ lifecycle: [{ id: 'old' }] })],
    ['which the nodes write', { gateway: { auth: { rootKeySecret: 'dht-cluster' } } }],
    ['without quotes', { replicaCount: '5' }],
    ['must not have a tag', { image: { repository: 'dht:0.8.0' } }],
    ['nodePort requires', { gateway: { service: { nodePort: 30080 } } }],
    ['externalTrafficPolicy requires', { gateway: { service: { externalTrafficPolicy: 'Local' } } }],
    ['must all differ', { gateway: { port: 9080 } }],
  ])('fails with "%s" (%#)', (message, values) => {
    expect(() => renderValues(values)).toThrow(message);
  });
});
