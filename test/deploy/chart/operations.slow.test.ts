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
    // In a values file, an unquoted off is the boolean false.
    for (const mode of ['off', 'false'])
      expect(renderStatefulSet(`topologySpread.hostname=${mode}`)).not.toHaveProperty('spec.template.spec.affinity');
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

  test.each([
    ['PodMonitor', 'metrics.podMonitor.enabled=true', null],
    ['ServiceMonitor', 'metrics.serviceMonitor.enabled=true', null],
    ['ServiceMonitor', 'metrics.serviceMonitor.enabled=true,metrics.tokenSecret=own', 'own'],
    ['PodMonitor', 'metrics.podMonitor.enabled=true,metrics.podMonitor.namespace=other,metrics.tokenSecret=own', 'own'],
  ])('share a token with the %s only if the values name one: %s', (kind, values, secretName) => {
    const outcome = render('dht', 'dht', ['--set', values]);
    const manifests = outcome.kind === 'failed' ? [] : parseManifests(outcome.text);
    const toText = (wanted: string): string => JSON.stringify(manifests.filter((it) => it.kind === wanted));
    expect(toText(kind)).toContain('/metrics');
    expect(/"credentials":{"name":"([\w-]+)","key":"token"}/.exec(toText(kind))?.[1] ?? null).toBe(secretName);
    const volume = /"metrics-token","secret":{"secretName":"([\w-]+)","optional":true}/.exec(toText('StatefulSet'));
    expect(volume?.[1] ?? null).toBe(secretName);
    expect(toText('StatefulSet').includes('DHT_METRICS_TOKEN_FILE')).toBe(secretName !== null);
    expect(toText('Secret')).not.toContain('service-account-token');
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

describeIfHelm('exposure', () => {
  test.each([
    ['type=ClusterIP', ['http', 'console']],
    ['type=NodePort', ['http']],
    ['type=LoadBalancer', ['http']],
    ['type=LoadBalancer,gateway.service.publishConsole=true', ['http', 'console']],
  ])('the gateway Service with %s has the ports %j', (values, names) => {
    const ports = names.map((name) => ({ name }));
    expect(renderResource('Service', 'dht', `gateway.service.${values}`)).toMatchObject({ spec: { ports } });
  });

  test("the console's Ingress uses an internal Service", () => {
    const values = 'gateway.service.type=LoadBalancer,console.ingress.enabled=true';
    const port = { name: 'console' };
    expect(renderResource('Ingress', 'dht-console', values)).toHaveProperty(
      'spec.rules.0.http.paths.0.backend.service',
      { name: 'dht-console', port },
    );
    expect(renderResource('Service', 'dht-console', values)).toMatchObject({
      spec: { type: 'ClusterIP', ports: [port] },
    });
  });

  test.each([
    ['gateway', 'dht'],
    ['website', 'dht-website'],
  ])('the %s LoadBalancer takes valid source ranges', (key, name) => {
    const renderRanges = (ranges: readonly string[], type = 'LoadBalancer') =>
      renderResource(
        'Service',
        name,
        `website.enabled=true,${key}.service.type=${type},${key}.service.loadBalancerSourceRanges={${ranges.join()}}`,
      );
    const valid = ['192.0.2.0/24', '0.0.0.0/0', '2001:DB8::/32', '::/0', '1:2:3:4:5:6:7:8/128'];
    const invalid = ['10.0.0.1', '10.0.0.256/32', '10.0.0.0/33', '1::2::3/64', '1:2/64', '::/129'];
    expect(renderRanges(valid)).toHaveProperty('spec.loadBalancerSourceRanges', valid);
    expect(() => renderRanges(valid, 'NodePort')).toThrow('type=LoadBalancer');
    expect(() => renderRanges(invalid)).toThrow(new RegExp(invalid.map((range) => `"${range}"`).join('.*'), 's'));
  });

  test('the HTTPRoute has no request timeout unless one is set', () => {
    const renderRoute = (value: string) =>
      renderResource('HTTPRoute', 'dht', `gateway.httpRoute.enabled=true,gateway.httpRoute.${value}`);
    const field = 'spec.rules.0.timeouts';
    for (const value of ['hostnames={a}', 'timeouts=null'])
      expect(renderRoute(value)).toHaveProperty(field, { request: '0s' });
    expect(renderRoute('timeouts.request=1h30m')).toHaveProperty(field, { request: '1h30m' });
    expect(renderRoute('timeouts.request=')).not.toHaveProperty(field);
    expect(() => renderRoute('timeouts.request=1d')).toThrow('request');
  });

  test.each([
    ['gateway', 'dht'],
    ['console', 'dht-console'],
  ])("the %s Ingress allows long transfers, and the user's annotations win", (key, name) => {
    const annotations = { 'nginx.ingress.kubernetes.io/proxy-read-timeout': '5' };
    const values = `${key}.ingress=${JSON.stringify({ enabled: true, annotations })}`;
    expect(renderResource('Ingress', name, values, '--set-json')?.metadata.annotations).toMatchObject({
      'nginx.ingress.kubernetes.io/proxy-body-size': '0',
      ...annotations,
    });
  });
});
