/** Visits a website through every node while it is edited, withdrawn and published again, and nodes are cut off. */
import { expect, test } from '@jest/globals';
import { SimGateway, type SimRequest } from '../../budgets/sim-gateway.ts';
import { between, pick } from '../../harness/sim-random.ts';
import { runAtScale, type ScaleCluster } from '../../scale/scale-cluster.ts';

const PROPAGATION_MS = 5_000;
const NODES = ['node:1', 'node:2', 'node:3'];
const SITE = 'www.example.org';
const STATEMENT = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${SITE}/*.html` };
/** The site needs both. */
const SETTINGS = {
  policy: JSON.stringify({ Statement: [STATEMENT] }),
  website:
    '<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>' +
    '<ErrorDocument><Key>index.html</Key></ErrorDocument></WebsiteConfiguration>',
};

/** Returns the statuses that visitors have seen. */
async function runWorkload({ sim, network, nodes }: ScaleCluster): Promise<Set<number>> {
  const { clock } = sim;
  const random = sim.random.fork('website');
  const gateways = nodes.map(({ services }) => new SimGateway(services));
  const statuses = new Set<number>();
  let [edition, withdrawnMs, isDone] = [0, Infinity, false];
  let connected = gateways;
  const send = (request: SimRequest): Promise<Buffer> => pick(random, connected).send(request);
  const put = (path: string, text: string, query = ''): Promise<Buffer> =>
    send({ method: 'PUT', path: `/${SITE}${path}`, body: Buffer.from(text), ...(query && { query }) });

  const visit = async (gateway: SimGateway): Promise<void> => {
    const [minEdition, startMs] = [edition, clock.nowMs()];
    const { status, body } = await gateway.visit(SITE, pick(random, ['/', '/missing.html', '/secret']));
    statuses.add(status);
    if (body === 'secret') sim.fail('a private object was served');
    if (!body.startsWith('edition ')) return;
    if (Number(body.slice('edition '.length)) < minEdition) sim.fail(`${body} was served after ${minEdition}`);
    if (startMs - withdrawnMs >= PROPAGATION_MS) sim.fail('a page was served after its withdrawal');
  };
  // Does not wait for the responses, so that visits pile up on a node without a quorum.
  const visitAll = async (): Promise<void> => {
    const visits: Promise<void>[] = [];
    for (; !isDone; await clock.sleep(between(random, 100, 900))) visits.push(...gateways.map(visit));
    await Promise.all(visits);
  };

  await put('', '');
  await put('/secret', 'secret');
  await put('/index.html', 'edition 0');
  for (const [name, document] of Object.entries(SETTINGS)) await put('', document, `${name}=`);
  const visitors = visitAll();
  for (const [index, isolated] of NODES.entries())
    for (const [name, document] of Object.entries(SETTINGS)) {
      await clock.sleep(PROPAGATION_MS);
      for (const gateway of gateways) expect((await gateway.visit(SITE, '/')).body).toBe(`edition ${edition}`);
      connected = gateways.toSpliced(index, 1);
      network.partition([isolated], NODES.toSpliced(index, 1));
      await put('/index.html', `edition ${edition + 1}`);
      edition++;
      await send({ method: 'DELETE', path: `/${SITE}`, query: `${name}=` });
      withdrawnMs = clock.nowMs();
      // The node returns with settings that it cached before the withdrawal.
      await clock.sleep(between(random, 0.8 * PROPAGATION_MS, 4 * PROPAGATION_MS));
      network.healAll();
      await clock.sleep(PROPAGATION_MS);
      withdrawnMs = Infinity;
      await put('', document, `${name}=`);
    }
  isDone = true;
  await visitors;
  return statuses;
}

test('no node serves a private object, an overwritten page or a withdrawn site', async () => {
  expect(await runAtScale(NODES.length, runWorkload)).toEqual(new Set([200, 403, 404, 503]));
});
