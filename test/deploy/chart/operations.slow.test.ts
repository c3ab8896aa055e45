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

describeIfHelm('pods', () => {
  const PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution';

  test("prefer a host of their own, in addition to the user's affinity", () => {
    const own = { weight: 1, podAffinityTerm: { topologyKey: 'rack' } };
    const affinity = { podAffinity: { [PREFERRED]: [own] }, podAntiAffinity: { [PREFERRED]: [own] } };
    const set = renderStatefulSet(`affinity=${JSON.stringify(affinity)}`, '--set-json');
    const { selector } = set?.['spec'] as { selector: object };
    const added = { weight: 100, podAffinityTerm: { topologyKey: 'kubernetes.io/hostname', labelSelector: selector } };
    expect(set).toHaveProperty('spec.template.spec.affinity', {
      ...affinity,
      podAntiAffinity: { [PREFERRED]: [own, added] },
    });
    expect(renderStatefulSet('topologySpread.hostname=off')).not.toHaveProperty('spec.template.spec.affinity');
  });

  test('have no rule that could keep them from the host of their volume', () => {
    expect(JSON.stringify(renderStatefulSet())).not.toMatch(/DoNotSchedule|requiredDuringScheduling/);
  });

  test('do not get the grace period of a handoff when they hang', () => {
    const set = renderStatefulSet();
    const getPath = (probe: string): string =>
      `spec.template.spec.containers.0.${probe}Probe.terminationGracePeriodSeconds`;
    for (const probe of ['startup', 'liveness']) expect(set).toHaveProperty(getPath(probe), 30);
    expect(set).not.toHaveProperty(getPath('readiness'));
  });

  test('are scraped while they are not ready', () => {
    const monitor = renderResource('ServiceMonitor', 'dht', 'metrics.serviceMonitor.enabled=true');
    const { selector } = monitor?.['spec'] as { selector: { matchLabels: object } };
    expect(renderResource('Service', 'dht-headless')).toMatchObject({
      metadata: { labels: selector.matchLabels },
      spec: {
        publishNotReadyAddresses: true,
        ports: expect.arrayContaining([expect.objectContaining({ name: 'admin' })]),
      },
    });
  });
});
