import { describe, expect, test } from '@jest/globals';
import { ORDINARY_URLS, URLS_WITH_UNENCODED_PASSWORD } from '../../support/webhook-urls.ts';
import { HELM, renderManifests } from './chart-files.ts';

const describeIfHelm = HELM === null ? describe.skip : describe;

const renderWebhook = (fields: object): string =>
  JSON.stringify(renderManifests({ webhooks: [{ name: 'hook', ...fields }] }));

describeIfHelm("a webhook's URL", () => {
  test('can come from a Secret', () => {
    expect(renderWebhook({ endpointSecret: { name: 'hook', key: 'url' } })).toMatch(
      /"WEBHOOK_ENDPOINT_0","valueFrom":\{"secretKeyRef":\{"key":"url".*"DHT_WEBHOOKS".*\$\(WEBHOOK_ENDPOINT_0\)/,
    );
  });

  test('may have an "@" in its path or query', () => {
    const webhooks = ORDINARY_URLS.map((endpoint, index) => ({ name: `hook${index}`, endpoint }));
    const manifests = JSON.stringify(renderManifests({ webhooks }));
    for (const url of ORDINARY_URLS) expect(manifests).toContain(url);
  });

  test.each<[object, string]>([
    ...URLS_WITH_UNENCODED_PASSWORD.map((endpoint): [object, string] => [{ endpoint }, 'name that in endpointSecret']),
    [{ endpoint: 'http://user:hunter2@hook' }, 'name that in endpointSecret'],
    [{ endpoint: 'htp://user:hunter2@hook' }, 'must begin with http'],
    [{}, 'set either endpoint or endpointSecret'],
  ])('is rejected, but not quoted, in %j', (fields, message) => {
    expect(() => renderWebhook(fields)).toThrow(new RegExp(`^(?!.*hunter2).*${message}`, 's'));
  });
});
