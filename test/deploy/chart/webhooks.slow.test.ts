import { describe, expect, test } from '@jest/globals';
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

  test.each([
    [{ endpoint: 'http://user:hunter2@hook' }, 'name that in endpointSecret'],
    [{ endpoint: 'htp://user:hunter2@hook' }, 'must begin with http'],
    [{}, 'set either endpoint or endpointSecret'],
  ])('is rejected, but not quoted, in %j', (fields, message) => {
    expect(() => renderWebhook(fields)).toThrow(new RegExp(`^(?!.*hunter2).*${message}`, 's'));
  });
});
