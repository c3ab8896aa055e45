/** Checks how the chart scales, places and exposes the pods. See kube/scaling-values.kube.ts for live counts. */
import { describe, expect, test } from '@jest/globals';
import { HELM, parseManifests, render, type Manifest } from './chart-files.ts';

const describeIfHelm = HELM === null ? describe.skip : describe;

function renderResource(kind: string, name: string, values = '', flag = '--set'): Manifest | undefined {
  const outcome = render('dht', 'dht', [flag, values]);
  if (outcome.kind === 'failed') throw new Error(outcome.message);
  return parseManifests(outcome.text).find((it) => it.kind === kind && it.metadata.name === name);
}

const renderStatefulSet = (values?: string, flag?: string) => renderResource('StatefulSet', 'dht', values, flag);

describeIfHelm('scaling', () => {
  test.each([
    ['replicaCount=null', 'replicaCount=null keeps the live count'],
    ['replicaCount=0,persistence.enabled=false', 'would delete all data'],
    ['replicaCount=0,persistence.retentionPolicy.whenScaled=Delete', 'would delete all data'],
  ])('rejects %s', (values, message) => {
    expect(() => renderStatefulSet(values)).toThrow(message);
  });

  test('records the consent for one count, without restarting the pods', () => {
    const plain = renderStatefulSet('replicaCount=2');
    const accepted = renderStatefulSet('replicaCount=2,cluster.acceptFewerReplicas=true');
    expect(plain?.metadata.annotations).not.toHaveProperty('dht/accept-fewer-replicas');
    expect(accepted?.metadata.annotations).toHaveProperty('dht/accept-fewer-replicas', '2');
    expect(accepted?.['spec']).toEqual(plain?.['spec']);
  });
});
