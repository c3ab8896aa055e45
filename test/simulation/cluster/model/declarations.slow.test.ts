/**
 * Nodes reconcile a series of revisions concurrently. Their files lag or go back, they pause and crash at any step, and
 * writes fail or take effect late. Once a revision is applied, and until the next one is published, the cluster must
 * have exactly its effects.
 */
import { expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { readRevision } from '../../../../src/services/declaration/revision-record.ts';
import { allow, DeclarationNode, declareUser, type Files } from '../../../support/declaration-node.ts';
import { scaled } from '../../../support/long-run.ts';
import { ProcessClock } from '../../harness/process-clock.ts';
import { ProcessGate } from '../../harness/process-gate.ts';
import { FaultyRegisters } from '../../harness/s3/faulty-registers.ts';
import { between, chance, pick, type SimRandom } from '../../harness/sim-random.ts';
import { Simulation } from '../../harness/simulation.ts';

const SEEDS = scaled(5, 1000);
const NODES = 3;
const REVISIONS = 6;
/** Longer than any pause or late write. */
const SETTLE_MS = 20_000;

function generateRevision(revision: number, random: SimRandom): { files: Files; effects: string[] } {
  const action = pick(random, [null, 's3:GetObject', 's3:PutObject']);
  const policy = action === null ? 'readonly' : 'custom';
  const groups = chance(random, 0.5) ? ['team'] : [];
  const users = ['anna', 'bert'].filter(() => chance(random, 0.6));
  const secret = `secret-of-${pick(random, [0, revision])}`;
  const isPublic = chance(random, 0.5);
  const files = {
    revision,
    policies: action === null ? [] : [{ name: 'custom', document: allow(action) }],
    groups: groups.map((name) => ({ name, policies: [policy] })),
    users: users.map((name) => declareUser(name, { policies: [policy], groups })),
    buckets: [{ name: 'photos', anonymous: isPublic ? ['read'] : [] }],
    secrets: Object.fromEntries(users.map((name) => [`${name}-key`, secret])),
  };
  const effects = [
    ...(action === null ? [] : [`policy custom ${action}`]),
    ...groups.map((name) => `group ${name} ${policy}`),
    ...users.map((name) => `user ${name} ${[policy, ...groups].join()}`),
    ...users.map((name) => `key ${name}-key ${name} ${secret}`),
    ...(isPublic ? ['public photos'] : []),
  ];
  return { files, effects };
}

async function simulate(seed: number): Promise<readonly unknown[]> {
  const sim = new Simulation({ seed, linesMax: 0, durationMsMax: 36_000_000, eventsMax: 2_000_000 });
  const random = sim.random.fork('declarations');
  const registers = new FaultyRegisters(sim.clock, random, () => undefined);
  const observer = new DeclarationNode(registers.memory.connect(), sim.clock, sim.random.fork('observer'));
  const published: Files[] = [];
  const startNode = (): ProcessGate => {
    const gate = new ProcessGate(sim.clock);
    const clock = new ProcessClock(sim.clock, gate, { skewMs: 0 });
    const node = new DeclarationNode(registers.connect(gate, 0), clock, random);
    const poll = async (): Promise<void> => {
      const files = chance(random, 0.7) ? published.at(-1) : pick(random, [undefined, ...published]);
      await (files && node.reconcile(files))?.catch((error: unknown) => {
        if (!(error instanceof DhtError)) sim.fail(String(error));
      });
      clock.after(between(random, 0, 2_000), () => void poll());
    };
    void poll();
    return gate;
  };
  const { violations } = await sim.run(async () => {
    registers.rates = {
      rejection: 0.002,
      unknownOutcome: 0.03,
      pause: pick(random, [0.01, 0.05]),
      tombstonePurge: 0.05,
    };
    const gates = Array.from({ length: NODES }, startNode);
    const sleepAndCrash = async (): Promise<void> => {
      await sim.clock.sleep(between(random, 0, 3_000));
      if (chance(random, 0.2)) gates.splice(between(random, 0, NODES - 1), 1, startNode())[0]?.kill();
    };
    for (let revision = 1; revision <= REVISIONS; revision++) {
      const { files, effects } = generateRevision(revision, random);
      published.push(files);
      await sleepAndCrash();
      if (revision < REVISIONS && chance(random, 0.5)) continue;
      while (!(await isApplied(observer, revision))) await sleepAndCrash();
      for (let waitedMs = 0; waitedMs < SETTLE_MS; waitedMs += 2_000) {
        const found = await observer.listEffects();
        if (found.join() !== effects.join()) sim.fail(`revision ${revision}: ${found.join()}, not ${effects.join()}`);
        await sim.clock.sleep(2_000);
      }
    }
    for (const gate of gates) gate.kill();
  });
  return violations;
}

async function isApplied({ deps }: DeclarationNode, revision: number): Promise<boolean> {
  const record = await readRevision(deps.documents);
  return record?.revision === revision && record.appliedMs !== null && record.retries.length === 0;
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))('reconcilers converge with seed %i', async (seed) => {
  expect(await simulate(seed)).toEqual([]);
});
