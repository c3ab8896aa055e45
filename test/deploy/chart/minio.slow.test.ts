/** Checks the takeover of MinIO as `helm template` renders it. kube/minio-takeover.release.ts has the live checks. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, test } from '@jest/globals';
import type { V1PodSpec, V1StatefulSet } from '@kubernetes/client-node';
import { directory, useTestDirectory } from '../../support/program.ts';
import { HELM, parseManifests, render, type Manifest } from './chart-files.ts';

useTestDirectory();

const ATTACHED = 'minio.enabled=true,minio.claim=export,minio.secret=root';

function renderValues(values: string): { replicas?: number; pod?: V1PodSpec; manifests: readonly Manifest[] } {
  const result = render('dht', 'store', ['--set', values]);
  if (result.kind === 'failed') throw new Error(result.message);
  const manifests = parseManifests(result.text);
  const { spec } = manifests.find(({ kind }) => kind === 'StatefulSet') as V1StatefulSet;
  return { ...(spec?.template.spec && { replicas: spec.replicas ?? 0, pod: spec.template.spec }), manifests };
}

(HELM === null ? describe.skip : describe)('the minio values', () => {
  test("give one pod MinIO's directory and credentials, with its own volume as .dht", () => {
    const { replicas, pod, manifests } = renderValues(`${ATTACHED},minio.subPath=minio,minio.userKey=root-user`);
    expect(replicas).toBe(1);
    expect(pod?.containers[0]?.volumeMounts?.filter(({ mountPath }) => mountPath.startsWith('/data'))).toEqual([
      { name: 'minio', mountPath: '/data', subPath: 'minio' },
      { name: 'data', mountPath: '/data/.dht' },
    ]);
    expect(pod?.volumes?.filter(({ name }) => name.startsWith('minio'))).toMatchObject([
      { persistentVolumeClaim: { claimName: 'export' } },
      { secret: { secretName: 'root', items: [{ key: 'root-user' }, { key: 'rootPassword' }] } },
    ]);
    // The release must never own, and so delete, either.
    expect(manifests.filter(({ metadata }) => ['export', 'root'].includes(metadata.name))).toEqual([]);
  });

  test('need nothing of MinIO once the claim is unset, and keep its Service', () => {
    const { replicas, pod, manifests } = renderValues(`${ATTACHED},minio.claim=,minio.serviceName=s3`);
    expect(replicas).toBe(3);
    expect(pod?.containers[0]?.command).toContain('server');
    expect(JSON.stringify(pod)).not.toMatch(/minio/i);
    expect(manifests.find(({ metadata }) => metadata.name === 's3')).toMatchObject({
      kind: 'Service',
      spec: { ports: [{ port: 9000, targetPort: 'http' }] },
    });
  });

  test('refuse a claim on which dht has already run', () => {
    const [shell = '', ...args] = renderValues(ATTACHED).pod?.initContainers?.[0]?.command ?? [];
    const script = args.map((text) => text.replaceAll('/data', directory));
    expect(spawnSync(shell, script).status).toBe(0);
    mkdirSync(`${directory}/.dht`);
    expect(spawnSync(shell, script).status).toBe(0);
    writeFileSync(`${directory}/.dht/minio-conversion.json`, '');
    expect(spawnSync(shell, script).status).toBe(1);
  });

  test.each([
    ['replicaCount=3', 'requires a single pod'],
    ['minio.enabled=false', 'requires minio.enabled and minio.secret'],
    ['minio.secret=', 'requires minio.enabled and minio.secret'],
    ['persistence.enabled=false', 'minio.enabled requires'],
    ['gateway.auth.anonymous=true', 'minio.enabled requires'],
    ['gateway.auth.rootKeySecret=own', 'minio.secret supplies the root key'],
    ['minio.serviceName=dht', "the chart's own Service"],
  ])('are rejected with %s', (value, message) => {
    expect(() => renderValues(`${ATTACHED},${value}`)).toThrow(message);
  });
});
